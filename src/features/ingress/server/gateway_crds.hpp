// The built-in CustomResourceDefinitions of the Gateway API.
#pragma once

#include <vector>

#include "skiff/api/views/apiextensions.hpp"
#include "skiff/features/ingress/api_types.hpp"

namespace skiff::ingress {

using Crd = api::apiextensionsv1::CustomResourceDefinition;

std::vector<Document<Crd>> gateway_crds();

// True if `crd` is a Gateway API CRD that skiff installed.
bool is_builtin_gateway_crd(const Value& crd);

}  // namespace skiff::ingress
