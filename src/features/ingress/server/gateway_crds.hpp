// The built-in CustomResourceDefinitions of the Gateway API.
#pragma once

#include <vector>

#include "skiff/api/views/apiextensions.hpp"
#include "skiff/ingress/api_types.hpp"

namespace skiff::ingress {

using Crd = api::apiextensionsv1::CustomResourceDefinition;

std::vector<Document<Crd>> gateway_crds();

}  // namespace skiff::ingress
