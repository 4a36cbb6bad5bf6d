// The StorageClass of the built-in local-path provisioner. Applying the manifest of Rancher's
// local-path-provisioner, whose class has the same name, replaces it.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::wellknown {

// The default StorageClass: a directory on the node of the first consuming pod.
api::Value local_path_class();

// True if the StorageClass `next` is local-path-provisioner's, and `current` is the built-in one.
bool replaces_local_path_class(const api::Value& current, const api::Value& next);

}  // namespace skiff::wellknown
