// The view of a CustomResourceDefinition, under a short name.
#pragma once

#include "api_types.hpp"
#include "controller.hpp"
#include "custom_resources.hpp"
#include "skiff/api/editors/apiextensions.hpp"

namespace skiff::controllers {

namespace apiextensionsv1 = api::apiextensionsv1;
using Crd = apiextensionsv1::CustomResourceDefinition;

}  // namespace skiff::controllers
