// The stages of a new CustomResourceDefinition. Pure functions.
#pragma once

#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/views/apiextensions.hpp"

namespace skiff::api {

// The reason of the condition Established from the acceptance of the names until it is true.
inline constexpr std::string_view kCrdInstalling = "Installing";

inline bool is_installing(apiextensionsv1::CustomResourceDefinition crd) {
  const auto established = find_condition(crd.status(), "Established");
  return established.status() == "False" && established.reason() == kCrdInstalling;
}

// Whether its objects can be written. Discovery lists a CRD only once it is established.
inline bool serves_objects(apiextensionsv1::CustomResourceDefinition crd) {
  return is_condition_true(crd, "Established") || is_installing(crd);
}

}  // namespace skiff::api
