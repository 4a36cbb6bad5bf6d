// The scheduling framework (KEP-624): the instantiated plugins of one profile.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "skiff/controlplane/scheduler/configuration.hpp"
#include "skiff/controlplane/scheduler/plugin.hpp"
#include "skiff/controlplane/scheduler/scheduler.hpp"

namespace skiff::scheduler {

class Storage;  // plugins/storage.hpp

// Preemption candidates: the victims' UIDs by node.
using VictimsByNode = std::map<std::string, std::vector<std::string>>;

struct ScheduleResult {
  NodeInfo* node = nullptr;  // null if the pod is unschedulable
  std::string message;       // the reason for that, in upstream's format
  // The nodes where preemption might help.
  std::vector<NodeInfo*> preemption_nodes;
  // The cluster events that may make it schedulable.
  ClusterEvents retry_on = cluster_event::all;
  // Set if extenders were called. Preemption is then limited to these candidates.
  std::optional<VictimsByNode> extender_candidates = {};
  bool error = false;  // a filter has failed
};

// "0/3 nodes are available: 1 Insufficient cpu, 2 node(s) were unschedulable."
std::string unschedulable_message(std::size_t nodes,
                                  const std::map<std::string, std::size_t>& reasons);

class SchedulingCycle;  // cycle.hpp

class Framework {
 public:
  // Volume plugins are included only with `storage`, which must outlive this object.
  // Fails with bad_request if the profile misconfigures a plugin or names one that is neither built
  // in nor in `extra_factories`.
  static Result<Framework> make(const Profile& profile, const Storage* storage,
                                const std::map<std::string, PluginFactory>& extra_factories);

  // Returns each plugin's result for every node.
  std::vector<NodeReport> explain(const PodInfo& pod, const Snapshot& snapshot) const;

  // Returns the first rejection, or success.
  Status run_pre_enqueue_plugins(const PodInfo& pod) const;
  // Null for PrioritySort.
  const QueueSortPlugin* queue_sort_plugin() const noexcept { return queue_sort_plugin_; }
  // Returns the first result that is not nullopt.
  std::optional<std::string> run_post_filter_plugins(const PodInfo& pod,
                                                     const Snapshot& snapshot) const;
  bool uses_default_preemption() const noexcept { return default_preemption_; }
  // Returns those that are interested in the pod.
  std::vector<BindingCyclePlugin*> binding_plugins(const PodInfo& pod) const;

 private:
  friend class SchedulingCycle;
  struct WeightedPlugin {
    const ScorePlugin* plugin;
    std::int64_t weight;
  };
  Framework() = default;
  void register_plugin(const Profile& profile, Plugin* plugin);
  std::size_t nodes_to_find(std::size_t nodes) const;

  std::vector<std::unique_ptr<Plugin>> plugins_;
  std::vector<const PreEnqueuePlugin*> pre_enqueue_plugins_;
  std::vector<const FilterPlugin*> filter_plugins_;
  const QueueSortPlugin* queue_sort_plugin_ = nullptr;
  std::vector<PostFilterPlugin*> post_filter_plugins_;
  std::vector<WeightedPlugin> score_plugins_;
  std::vector<BindingCyclePlugin*> binding_plugins_;
  std::int64_t percentage_ = 0;
  bool default_preemption_ = true;
};

// Returns the index of the highest score. `tie_breaker` selects among equal ones.
std::size_t select_host(const std::vector<std::int64_t>& totals, std::uint64_t tie_breaker);

// The number of feasible nodes at which filtering stops (upstream's adaptive percentage).
std::size_t num_feasible_nodes_to_find(std::size_t all_nodes);

}  // namespace skiff::scheduler
