// A storage directory whose disk is not mounted looks empty. So the kubelet remembers which ones
// are on a disk of their own:
//
//   ROOT/storage-disks/HASH    the mount point of the storage directory whose path has this hash
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::kubelet {

// Fails with a remedy if the recorded disk of `storage` is not mounted. Otherwise records the
// disk. `root` is the kubelet's directory. Blocks.
Result<void> require_storage_disk(const std::string& root, const std::string& storage);

}  // namespace skiff::kubelet
