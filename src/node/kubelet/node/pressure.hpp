// Eviction thresholds and pod ranking (Kubernetes, "Node-pressure Eviction").
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/node_usage.hpp"
#include "common/pod.hpp"
#include "skiff/node/kubelet/kubelet.hpp"

namespace skiff::kubelet {

struct Signals {
  NodeUsage node;
  DiskUsage disk;  // of the file system that holds the pods' volumes and logs
  std::optional<DiskUsage> separate_image_disk = {};  // for images and writable layers
  std::uint64_t pods_memory_limit = 0;  // bytes of all pods together; 0 if nothing is reserved
  std::uint64_t pods_memory_used = 0;

  const DiskUsage& image_disk() const { return separate_image_disk ? *separate_image_disk : disk; }
};

// `image_directory` is as in runtime::RuntimeInfo. Blocks.
Signals measure_signals(const std::string& root_dir, const std::string& image_directory);

struct Threshold {
  std::string signal;
  std::string text;            // as configured
  double fraction = 0;         // of the capacity, for a percentage
  std::uint64_t quantity = 0;  // otherwise

  std::uint64_t minimum(std::uint64_t capacity) const;
};
// Signals: memory.available, nodefs.available, nodefs.inodesFree, imagefs.available,
// imagefs.inodesFree, pid.available, allocatableMemory.available. 0% and 100% are never met.
Result<std::vector<Threshold>> parse_thresholds(const EvictionThresholds& configured);

struct ThresholdBreach {
  std::string condition;             // MemoryPressure, DiskPressure, PIDPressure
  std::string resource;              // memory, ephemeral-storage, inodes, pids
  std::string threshold, available;  // quantities
  std::string signal;                // the threshold's
  // The file systems that it applies to. If they are the same, a disk signal sets both.
  bool on_pod_disk = false, on_image_disk = false;
};
std::vector<ThresholdBreach> thresholds_met(const std::vector<Threshold>& thresholds,
                                            const Signals& signals);

// A pod with its usage of the resource that is low.
struct Candidate {
  PodPtr pod;
  std::uint64_t usage = 0;
  std::map<std::string, std::uint64_t> containers = {};  // only for memory and ephemeral-storage
};
// Ranks pods by whether usage exceeds requests, then by priority, then by the excess. Returns the
// index of the pod to evict, or candidates.size() if there is none.
std::size_t choose_pod_to_evict(const std::vector<Candidate>& candidates,
                                const std::string& resource);
std::string pressure_eviction_message(const ThresholdBreach& breach, const Candidate& evicted);

// "3Mi", or all digits.
std::string binary_quantity(std::uint64_t amount);

}  // namespace skiff::kubelet
