// The eviction manager. Under resource pressure it sets Node conditions, garbage-collects unused
// images and evicts pods one at a time. It also frees and reports the disks that hold only volumes
// or logs, which cause no evictions.
#pragma once

#include <functional>
#include <map>
#include <string>

#include "eviction/state_space_planner.hpp"
#include "eviction/storage_limits.hpp"
#include "node/node.hpp"
#include "node/pressure.hpp"
#include "pod/worker.hpp"
#include "skiff/api/client/typed_informer.hpp"
#include "volumes/local_volumes.hpp"

namespace skiff::kubelet {

class EvictionManager {
 public:
  using Workers = std::function<PodWorkers()>;
  using Pods = std::function<std::vector<PodPtr>()>;
  // All references outlive this. `finished_pods` have no worker, and only logs on the disk.
  EvictionManager(Env env, const Options& options, runtime::Runtime& runtime,
                  runtime::ImageService& images, LocalVolumes& local_volumes, NodeReporter& node,
                  PressureSet& pressures, client::InformerFactory& informers, Workers workers,
                  Pods finished_pods)
      : env_(env),
        options_(options),
        runtime_(runtime),
        images_(images),
        local_volumes_(local_volumes),
        node_(node),
        pressures_(pressures),
        workers_(std::move(workers)),
        finished_pods_(std::move(finished_pods)) {
    if (!options.upstream_cluster) nodes_.emplace(informers);
  }

  // Parses the thresholds in the options. Call before run().
  Result<void> load_thresholds();
  // Checks every 10 s until cancelled. Runs in `group`, and spawns further tasks there.
  Task<void> run(TaskGroup* group);
  // See Kubelet::disk_problems().
  std::string disk_problems() const;

 private:
  Task<Signals> read_signals();
  // Returns whether the next check should follow at once.
  Task<bool> synchronize();
  // Whether the disk would meet an eviction threshold if it were the node's only one.
  bool is_nearly_full(const DiskUsage& disk) const;
  bool needs_collection(const DiskUsage& disk) const;
  // Purges the data of deleted volumes while the disk is short of space. Returns its usage then.
  Task<Result<DiskUsage>> free_volume_disk(std::string directory);
  // Frees the disks of volumes and logs, and updates disk_problems().
  Task<void> check_disks();
  Task<void> wait_for_disk_check();
  // Makes the node NotReady while a disk that every pod needs is read-only.
  Task<void> report_read_only_disk(Signals signals);
  // Frees what the thresholds of image garbage collection ask for. Returns the signals afterwards.
  Task<Signals> collect_garbage();
  // Removes the containers and logs of ended pods, and up to `image_bytes` of unused images.
  // Returns whether that was enough.
  Task<bool> reclaim_disk(std::uint64_t image_bytes);
  std::vector<ThresholdBreach> all_breaches(const Signals& signals) const;
  Task<void> report_conditions(const std::vector<ThresholdBreach>& found);
  bool is_only_node() const { return nodes_ && nodes_->synced() && nodes_->size() <= 1; }
  // Leaves the pods whose eviction from the only node is of use, and reports it if there are none.
  void keep_large_pods(const ThresholdBreach& breach, PodWorkers& workers,
                       std::vector<Candidate>& candidates);
  Task<bool> evict_one(ThresholdBreach breach, Signals signals, Duration grace);
  Task<Candidate> measure_candidate(std::shared_ptr<PodWorker> worker, ThresholdBreach breach,
                                    Signals signals);
  Task<PodStorageUsage> directory_usage(PodPtr pod, Duration timeout);
  Task<void> add_writable_layers(std::string sandbox, PodStorageUsage* usage);
  // Returns the soft thresholds whose grace period has expired. Records when each was first met.
  std::vector<ThresholdBreach> past_grace_period(const std::vector<ThresholdBreach>& soft);
  // Evicts pods that exceed their storage limits. Returns whether there were any.
  Task<bool> enforce_storage_limits();
  // Evicts pods of the namespaces that hold the most of /run for a pod that was refused space
  // there.
  Task<void> share_state_space();
  // Notes new images, and removes unused ones, least recently used first, until `wanted` bytes are
  // freed. Returns how many were. The images in the statuses of `also_used_by` count as used.
  Task<std::uint64_t> free_images(std::uint64_t wanted, std::vector<PodPtr> also_used_by = {});

  Env env_;
  const Options& options_;
  runtime::Runtime& runtime_;
  runtime::ImageService& images_;
  LocalVolumes& local_volumes_;
  NodeReporter& node_;
  PressureSet& pressures_;
  Workers workers_;
  Pods finished_pods_;
  std::optional<client::TypedInformer<corev1::Node>> nodes_;
  bool spares_pods_ = false;  // keep_large_pods() has left none, and the disk is still low
  std::vector<Threshold> hard_;
  std::vector<Threshold> soft_;
  std::map<std::string, TimePoint> soft_met_since_;  // soft thresholds by signal: since when
  std::map<std::string, TimePoint> under_pressure_;  // condition -> last seen
  struct ImageRecord {
    TimePoint first_seen;
    TimePoint last_used = TimePoint::min();
  };
  std::map<std::string, ImageRecord> image_records_;  // by ID
  StateSpacePlanner state_space_;
  std::string disk_problems_;
  bool checking_disks_ = false;
  Signal disks_checked_{env_.executor};
  TimePoint next_image_check_ = TimePoint::min();
  bool image_check_failed_ = false;
  const std::int64_t pods_memory_limit_ = limits_of_all_pods(options_).memory_limit_bytes;
  IsolatedCalls calls_{env_, kVolumeResultRetention};
  IsolatedCalls volume_disks_{env_};
};

}  // namespace skiff::kubelet
