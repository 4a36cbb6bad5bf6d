// The files of crds/, which the build embeds.
#pragma once

#include <span>
#include <string_view>

namespace skiff::ingress {

// The YAML text of common.yaml, and then of each CustomResourceDefinition.
std::span<const std::string_view> gateway_crd_files();

}  // namespace skiff::ingress
