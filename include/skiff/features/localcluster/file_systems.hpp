// What the file systems of a local cluster and of its image cache can do. The functions block.
#pragma once

#include <vector>

#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/linux/file_system.hpp"

namespace skiff::localcluster {

inline constexpr const char* kOtherFileSystemAdvice =
    "set SKIFF_CLUSTERS to a directory on another file system";

// Call it as root of the cluster's user namespace. The cluster need not exist.
std::vector<sys::FileSystemSupport> probe_file_systems(const LocalCluster& cluster);

// Prints what is missing, and fails if no container could run. The caller must have one thread.
Result<void> require_usable_file_systems(const LocalCluster& cluster);

}  // namespace skiff::localcluster
