// Objects that skiff creates for its built-in add-ons. Applying the upstream manifest of the same
// name replaces them.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::api {

inline constexpr const char* kLocalPathProvisioner = "skiff.io/local-path";

// The default StorageClass: a directory on the node of the first consuming pod.
Value local_path_class();

// True if the StorageClass `next` is local-path-provisioner's, and `current` is the built-in one.
bool replaces_local_path_class(const Value& current, const Value& next);

}  // namespace skiff::api
