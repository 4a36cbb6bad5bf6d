// The scheduling cycle: runs a profile's filter and score plugins for a pod, and reuses the results
// for later pods of the same template (docs/internals/controllers.md).
#pragma once

#include <list>

#include "framework.hpp"

namespace skiff::scheduler {

struct PreemptionCandidate;  // preemption.cpp

// Which nodes are feasible, and why the others are not.
struct FilterOutcome {
  std::vector<NodeInfo*> feasible;
  std::vector<NodeInfo*> preemption_nodes;     // where preemption might help
  std::map<std::string, std::size_t> reasons;  // reason -> number of nodes
  ClusterEvents retry_on = 0;
  std::string message = {};  // if set, replaces `reasons`
  bool error = false;        // a filter has failed
};

// Refers to the framework, the pod and the snapshot. Invalid after a snapshot change that was not
// reported to it.
class SchedulingCycle {
 public:
  SchedulingCycle(const Framework& framework, const PodInfo& pod, const Snapshot& snapshot);

  const PodInfo& pod() const noexcept { return *pod_; }
  const Snapshot& snapshot() const noexcept { return snapshot_; }
  const CycleState& state() const noexcept { return state_; }

  // Selects the best node. Ties are broken by `tie_breaker` (any number).
  ScheduleResult schedule_pod(std::uint64_t tie_breaker);
  // The phases of schedule_pod(), for calling extenders in between.
  FilterOutcome find_nodes_that_fit(std::uint64_t tie_breaker);
  ScheduleResult unschedulable(FilterOutcome found) const;
  // Returns the sum of the weighted scores for each node.
  std::vector<std::int64_t> prioritize_nodes(const std::vector<NodeInfo*>& nodes);

  // Hypothetically adds or removes pods. Undo this before calling anything but filter().
  void add_pod(NodeInfo& node, const PodInfoPtr& other);
  void remove_pod(NodeInfo& node, const PodInfo& other);
  // Reruns every filter. Nominated pods of equal or higher priority count as present.
  Status filter(NodeInfo& node);
  // Returns the cache slot for the victims on `node`, valid until the node changes. Null if they
  // depend on more than the node and the template.
  std::shared_ptr<const PreemptionCandidate>* cached_candidate(const NodeInfo& node);

  // Starts the cycle of another pod of the same template.
  void reuse_for(const PodInfo& pod);
  // See Snapshot::Observer.
  void pod_count_changed(const PodInfo& other, const NodeInfo& node, int delta);
  // Drops the cached results for the node.
  void invalidate(const NodeInfo& node);

 private:
  using Filters = std::vector<std::size_t>;  // indexes into the framework's filter plugins
  struct Rejection {
    Status status;
    std::size_t filter = 0;
    std::size_t nodes = 0;  // rejected in the current find_nodes_that_fit()
  };
  using FilterResult = std::uint32_t;  // an index into rejections_, or:
  static constexpr FilterResult kFits = UINT32_MAX;
  static constexpr FilterResult kUnknown = kFits - 1;

  void choose_filters();
  bool caches(const Plugin& plugin) const;
  FilterResult run_filters(const Filters& filters, const NodeInfo& node);
  FilterResult run_filters_with_nominated_pods(const Filters& filters, NodeInfo& node);
  FilterResult filter_result_for(std::size_t position);

  const Framework& framework_;
  const Snapshot& snapshot_;
  const PodInfo* pod_;
  const NodeInfo* nominated_node_ = nullptr;  // the node nominated for this pod
  CycleState state_;
  Filters all_filters_;
  Filters cached_filters_;             // filters whose results are cached in filter_results_
  Filters uncached_filters_;           // the other filters that are not skipped
  std::vector<Rejection> rejections_;  // distinct rejections

  // Indexed by NodeInfo::position. Empty until the second pod.
  std::vector<FilterResult> filter_results_;
  std::vector<std::uint8_t> scored_;
  std::vector<std::vector<std::int64_t>> scores_;  // an array for each scorer, not normalized
  std::vector<std::shared_ptr<const PreemptionCandidate>> candidates_;
};

// A cache of the cycles for recently scheduled templates, kept in sync with the snapshot.
class CycleCache final : public Snapshot::Observer {
 public:
  CycleCache(const Framework& framework, Snapshot& snapshot);

  // The result is valid until the next call, or until a node, a namespace or a Service changes.
  SchedulingCycle& cycle_for(const PodInfoPtr& pod);

  void pod_count_changed(const PodInfo& pod, const NodeInfo& node, int delta) override;
  void nominations_or_victims_changed(const NodeInfo& node) override;
  void cluster_changed() override { recent_.clear(); }

 private:
  struct Entry {
    PodInfoPtr pod;
    SchedulingCycle cycle;
  };
  const Framework& framework_;
  const Snapshot& snapshot_;
  // Most recently used first. Not an LruMap, because templates have no key, only same_template().
  std::list<Entry> recent_;
};

}  // namespace skiff::scheduler
