// A pod's local storage limits: ephemeral-storage limits of its containers, and sizeLimit of its
// emptyDirs.
#pragma once

#include <map>
#include <string>

#include "pod/pod.hpp"

namespace skiff::kubelet {

struct DiskUse {
  std::map<std::string, std::uint64_t> volumes;     // emptyDirs on disk, bytes by volume
  std::map<std::string, std::uint64_t> containers;  // writable layers and logs, bytes by container
  std::uint64_t pod_files = 0;  // termination messages, and the files that are mounted in /etc
};

// Whether there is anything to be watched.
bool has_storage_limits(const Value& pod);
// Returns the reason to evict the pod, or "". Pure.
std::string over_storage_limit(const Value& pod, const DiskUse& use);

}  // namespace skiff::kubelet
