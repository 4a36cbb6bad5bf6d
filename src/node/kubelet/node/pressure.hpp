// Eviction thresholds and pod ranking (Kubernetes, "Node-pressure Eviction").
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/node_usage.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::kubelet {

struct Signals {
  NodeUsage node;
  DiskUsage disk;  // of the file system that holds the pods' volumes and logs
  std::optional<DiskUsage> separate_image_disk = {};  // for images and writable layers

  const DiskUsage& image_disk() const { return separate_image_disk ? *separate_image_disk : disk; }
};

// `image_directory` is as in runtime::RuntimeInfo. Blocks.
Signals measure_signals(const std::string& root_dir, const std::string& image_directory);

// "memory.available<100Mi".
struct Threshold {
  std::string signal;
  std::string text;            // the part after the "<"
  double fraction = 0;         // of the capacity, for a percentage
  std::uint64_t quantity = 0;  // otherwise
};
// Comma-separated, as KubeletConfiguration's evictionHard has them. Signals: memory.available,
// nodefs.available, nodefs.inodesFree, imagefs.available, imagefs.inodesFree, pid.available.
Result<std::vector<Threshold>> parse_thresholds(std::string_view text);

struct ThresholdBreach {
  std::string condition;  // MemoryPressure, DiskPressure, PIDPressure
  std::string resource;   // memory, ephemeral-storage, inodes, pids
  std::string threshold;
  std::uint64_t available = 0;
  std::string signal;  // the threshold's
  // The file systems that it applies to. If they are the same, a disk signal sets both.
  bool on_pod_disk = false, on_image_disk = false;
};
std::vector<ThresholdBreach> thresholds_met(const std::vector<Threshold>& thresholds,
                                            const Signals& signals);

struct Candidate {
  std::string uid;
  std::int64_t priority = 0;
  std::uint64_t usage = 0;
  std::uint64_t request = 0;
};
// Ranks pods by whether usage exceeds requests, then by priority, then by the excess. Returns the
// index of the pod to evict, or candidates.size() if there is none.
std::size_t choose_pod_to_evict(const std::vector<Candidate>& candidates);

}  // namespace skiff::kubelet
