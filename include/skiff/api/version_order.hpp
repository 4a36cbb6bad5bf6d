// The order of an API group's versions ("Versions in CustomResourceDefinitions").
#pragma once

#include <string_view>

namespace skiff::api {

// Whether `a` comes first: "v1" before "v1beta2" before "v1alpha1", and "v10" before "v2". Other
// names follow these, in alphabetical order.
bool is_preferred_version(std::string_view a, std::string_view b);

}  // namespace skiff::api
