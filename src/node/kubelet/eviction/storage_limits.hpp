// A pod's local storage limits: ephemeral-storage limits of its containers, and sizeLimit of its
// emptyDirs.
#pragma once

#include <map>
#include <string>

#include "common/pod.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/node/kubelet/kubelet.hpp"

namespace skiff::kubelet {

struct PodStorageUsage {
  std::map<std::string, sys::TreeUsage> volumes;     // emptyDirs and ConfigMaps on disk
  std::map<std::string, sys::TreeUsage> containers;  // writable layers and logs, by container
  std::uint64_t pod_files = 0;  // termination messages, and the files that are mounted in /etc
  std::uint64_t inodes = 0;
  std::map<std::string, sys::TreeUsage> api_volumes;  // those in memory; no limit counts them

  std::uint64_t total() const;  // bytes
};

// Measures a pod's disk usage outside its containers' writable layers, on a thread of `calls`.
Task<Result<PodStorageUsage>> scan_pod_storage(IsolatedCalls& calls, const Options& options,
                                               const PodPtr& pod, Duration timeout);

bool has_storage_limits(corev1::Pod pod);
// Returns the reason to evict the pod, or "". Pure.
std::string storage_eviction_message(corev1::Pod pod, const PodStorageUsage& usage);

}  // namespace skiff::kubelet
