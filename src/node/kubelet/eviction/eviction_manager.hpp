// The eviction manager. Under resource pressure it sets Node conditions, garbage-collects unused
// images and evicts pods one at a time.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>

#include "eviction/storage_limits.hpp"
#include "node/node.hpp"
#include "node/pressure.hpp"
#include "pod/worker.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "volumes/local_volumes.hpp"

namespace skiff::kubelet {

class EvictionManager {
 public:
  using Workers = std::function<std::vector<std::shared_ptr<PodWorker>>()>;
  // All references outlive this.
  EvictionManager(Env env, const Options& options, runtime::Runtime& runtime,
                  runtime::ImageService& images, LocalVolumes& local_volumes, NodeReporter& node,
                  PressureSet& pressures, Workers workers);

  // Parses the thresholds in the options. Call before run().
  Result<void> load_thresholds();
  // Checks every 10 s until cancelled.
  Task<void> run();

 private:
  Task<Signals> read_signals();
  Task<void> synchronize();
  Task<void> report_conditions(const std::vector<ThresholdBreach>& found);
  Task<bool> evict_one(ThresholdBreach breach, Duration grace);
  Task<sys::TreeUsage> directory_usage(PodPtr pod);
  // Returns the soft thresholds whose grace period has expired. Records when each was first met.
  std::vector<ThresholdBreach> past_grace_period(const std::vector<ThresholdBreach>& soft);
  // Evicts pods that exceed their storage limits.
  Task<void> enforce_storage_limits();
  // Removes images, least recently used first, until disk usage falls to Options::image_gc_low.
  Task<void> garbage_collect_images(DiskUsage disk);
  void record_used_images();

  Env env_;
  const Options& options_;
  runtime::Runtime& runtime_;
  runtime::ImageService& images_;
  LocalVolumes& local_volumes_;
  NodeReporter& node_;
  PressureSet& pressures_;
  Workers workers_;
  std::vector<Threshold> hard_;
  std::vector<Threshold> soft_;
  std::map<std::string, TimePoint> soft_met_since_;   // soft thresholds by signal: since when
  std::map<std::string, TimePoint> under_pressure_;   // condition -> last seen
  std::map<std::string, TimePoint> image_last_used_;  // image id -> last seen in use
  IsolatedCalls calls_{env_, kVolumeResultRetention};
};

}  // namespace skiff::kubelet
