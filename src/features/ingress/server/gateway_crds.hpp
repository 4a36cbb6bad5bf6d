// The built-in CustomResourceDefinitions of the Gateway API.
#pragma once

#include <vector>

#include "skiff/api/editor.hpp"
#include "skiff/api/views/apiextensions.hpp"

namespace skiff::ingress {

using Crd = api::apiextensionsv1::CustomResourceDefinition;

std::vector<api::Document<Crd>> gateway_crds();

}  // namespace skiff::ingress
