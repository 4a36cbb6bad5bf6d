// Helpers for controllers that work with the resources defined by CRDs.
#pragma once

#include <optional>
#include <string>

#include "controller.hpp"
#include "objects.hpp"
#include "skiff/api/views/apiextensions.hpp"

namespace skiff::controllers {

namespace apiextensionsv1 = api::apiextensionsv1;
using Crd = apiextensionsv1::CustomResourceDefinition;

struct CustomResource {
  Ref ref;
  std::string kind;
  bool namespaced = false;
};

// Returns one served version of an established CRD, or nullopt otherwise.
std::optional<CustomResource> custom_resource(Crd definition);

}  // namespace skiff::controllers
