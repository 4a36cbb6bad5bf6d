// Keeps Options::memory_dir, which holds the Secrets and tokens of pods, off the disk. All
// functions block.
#pragma once

#include <cstddef>
#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::kubelet {

// Creates the directory, and mounts a tmpfs on it unless it is in memory already. The mount
// outlives the process, as pods do.
//
// Running containers keep the directories that they have mounted. So the volumes that an earlier
// release has written to the disk move to MEMORY_DIR.disk, and MEMORY_DIR/pods links to them.
Result<void> mount_memory_dir(const std::string& memory_dir);
// The number of pods that have such volumes.
std::size_t count_pods_on_disk(const std::string& memory_dir);
// Removes those of one pod, with their link. Succeeds if it has none.
Result<void> remove_pod_from_disk(const std::string& memory_dir, const std::string& uid);

}  // namespace skiff::kubelet
