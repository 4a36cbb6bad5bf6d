// The built-in CustomResourceDefinitions of the Gateway API.
#pragma once

#include <span>
#include <string_view>
#include <vector>

#include "skiff/api/views/apiextensions.hpp"
#include "skiff/features/ingress/api_types.hpp"

namespace skiff::ingress {

using Crd = api::apiextensionsv1::CustomResourceDefinition;

std::vector<Document<Crd>> gateway_crds();

// True if `crd` is a Gateway API CRD that skiff installed.
bool is_builtin_gateway_crd(const Value& crd);

// The files of crds/, which the build embeds.
// The YAML text of common.yaml, and then of each CustomResourceDefinition.
std::span<const std::string_view> gateway_crd_files();

}  // namespace skiff::ingress
