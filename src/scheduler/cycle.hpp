// The scheduling cycle: runs a profile's filter and score plugins for a pod, and reuses the results
// for later pods of the same template (docs/decisions/0022-scheduler-templates.md).
#pragma once

#include <list>

#include "framework.hpp"

namespace skiff::scheduler {

struct Eviction;  // preemption.cpp

// Which nodes fit, and why the others do not.
struct Search {
  std::vector<NodeInfo*> fitting;
  std::vector<NodeInfo*> crowded;
  std::map<std::string, std::size_t> reasons;
  Changes retry_on = 0;
};

// Refers to the framework, the pod and the snapshot. Invalid after a snapshot change that was not
// reported to it.
class Cycle {
 public:
  Cycle(const Framework& framework, const PodInfo& pod, const Snapshot& snapshot);

  const PodInfo& pod() const noexcept { return *pod_; }
  const Snapshot& snapshot() const noexcept { return snapshot_; }
  const CycleState& state() const noexcept { return state_; }

  // As Framework::place.
  Placement place(std::uint64_t tie_breaker);
  // The phases of place(), for calling extenders in between.
  Search search(std::uint64_t tie_breaker);
  std::vector<std::int64_t> totals(const std::vector<NodeInfo*>& nodes);

  // Hypothetically adds or removes pods. Undo this before calling anything but filter().
  void add(NodeInfo& node, const PodInfoPtr& other);
  void remove(NodeInfo& node, const PodInfo& other);
  // Reruns every filter. Nominated pods of equal or higher priority count as present.
  Status filter(NodeInfo& node);
  // Returns the cache slot for the victims on `node`, valid until the node changes. Null if they
  // depend on more than the node and the template.
  std::shared_ptr<const Eviction>* eviction(const NodeInfo& node);

  // Goes on with another pod of the same template.
  void next(const PodInfo& pod);
  // As Snapshot::Observer's.
  void moved(const PodInfo& other, const NodeInfo& node, int change);
  void touched(const NodeInfo& node);

 private:
  using Filters = std::vector<std::size_t>;  // places in the framework's order
  struct Rejection {
    Status verdict;
    std::size_t filter = 0;
    std::size_t nodes = 0;  // in the present search
  };
  using FilterResult = std::uint32_t;  // a place in rejections_, or:
  static constexpr FilterResult kFits = UINT32_MAX;
  static constexpr FilterResult kUnknown = kFits - 1;

  void choose_filters();
  bool keeps(const Plugin& plugin) const;
  FilterResult first_rejection(const Filters& filters, const NodeInfo& node);
  FilterResult with_nominated_pods(const Filters& filters, NodeInfo& node);
  FilterResult filter_result_for(std::size_t position);

  const Framework& framework_;
  const Snapshot& snapshot_;
  const PodInfo* pod_;
  const NodeInfo* nominated_node_ = nullptr;  // the node nominated for this pod
  CycleState state_;
  Filters all_;
  Filters kept_;                       // filters whose results are cached in filter_results_
  Filters uncached_filters_;           // the other filters that are not skipped
  std::vector<Rejection> rejections_;  // distinct rejections

  // Indexed by NodeInfo::position. Empty until the second pod.
  std::vector<FilterResult> filter_results_;
  std::vector<std::uint8_t> scored_;
  std::vector<std::vector<std::int64_t>> scores_;  // an array for each scorer, not normalized
  std::vector<std::shared_ptr<const Eviction>> evictions_;
};

// A cache of the cycles for recently scheduled templates, kept in sync with the snapshot.
class Templates final : public Snapshot::Observer {
 public:
  Templates(const Framework& framework, Snapshot& snapshot);

  // Ready for `pod`. Good until the next call, or until a node, a namespace or a Service changes.
  Cycle& cycle_for(const PodInfoPtr& pod);

  void moved(const PodInfo& pod, const NodeInfo& node, int change) override;
  void touched(const NodeInfo& node) override;
  void changed() override { recent_.clear(); }

 private:
  struct Entry {
    PodInfoPtr pod;
    Cycle cycle;
  };
  const Framework& framework_;
  const Snapshot& snapshot_;
  std::list<Entry> recent_;  // the last one first
};

}  // namespace skiff::scheduler
