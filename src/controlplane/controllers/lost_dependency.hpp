// A salvage can lose an object without deleting it. See wellknown::kLostDependency.
#pragma once

#include "skiff/api/helpers/views.hpp"
#include "skiff/api/wellknown/lost_state.hpp"

namespace skiff::controllers {

// Whether the T called `name`, to which `dependent` refers, was lost. A controller asks this before
// it deletes `dependent` because that T does not exist.
template <class T>
bool has_lost(api::ObjectView dependent, std::string_view name) {
  const auto& lost = dependent.annotations()[wellknown::kLostDependency];
  return !lost.empty() && lost == fmt::format("{}/{}", T::kResource.kind, name);
}

}  // namespace skiff::controllers
