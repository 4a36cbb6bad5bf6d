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
  DiskUsage disk;  // of the kubelet's directory, with the emptyDir volumes
  DiskUsage image_disk = disk;
  DiskUsage layer_disk = disk;  // of the containers' writable layers
  DiskUsage log_disk = disk;
  std::uint64_t pods_memory_limit = 0;  // bytes of all pods together; 0 if nothing is reserved
  std::uint64_t pods_memory_used = 0;
};

// The arguments outlive the task.
Task<Signals> measure_signals(Env env, const Options* options, runtime::Runtime* runtime);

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
  std::string condition;                              // MemoryPressure, DiskPressure, PIDPressure
  std::string resource;                               // memory, ephemeral-storage, inodes, pids
  std::string threshold, available;                   // quantities
  std::string signal;                                 // the threshold's
  std::optional<std::uint64_t> device;                // of a disk signal
  std::uint64_t capacity = 0, left = 0, missing = 0;  // the last is the amount below the threshold

  bool is_on(const DiskUsage& disk) const { return device == disk.device; }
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
// For a disk of a cluster's only node, where an evicted pod has nowhere to go. Returns the usage
// from which a pod may be evicted, or nullopt if something else has filled the disk.
std::optional<std::uint64_t> usage_worth_evicting(const std::vector<Candidate>& candidates,
                                                  const ThresholdBreach& breach);
std::string pressure_eviction_message(const ThresholdBreach& breach, const Candidate& evicted);

// "3Mi", or all digits.
std::string binary_quantity(std::uint64_t amount);

}  // namespace skiff::kubelet
