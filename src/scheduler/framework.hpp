// The scheduling framework (KEP-624): the instantiated plugins of one profile.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "skiff/scheduler/configuration.hpp"
#include "skiff/scheduler/plugin.hpp"
#include "skiff/scheduler/scheduler.hpp"

namespace skiff::scheduler {

class Storage;  // plugins/storage.hpp

// Preemption candidates: the victims' UIDs by node.
using VictimsByNode = std::map<std::string, std::vector<std::string>>;

struct Placement {
  NodeInfo* node = nullptr;  // null: does not fit
  std::string message;       // then why, as upstream words it
  // Nodes where it might fit if some of their pods went away.
  std::vector<NodeInfo*> crowded;
  // The cluster events that may make it schedulable.
  Changes retry_on = change::any;
  // Set if extenders were called. Preemption is then limited to these candidates.
  std::optional<VictimsByNode> agreed = {};
};

// "0/3 nodes are available: 1 Insufficient cpu, 2 node(s) were unschedulable."
std::string unschedulable_message(std::size_t nodes,
                                  const std::map<std::string, std::size_t>& reasons);

class Cycle;  // cycle.hpp

class Framework {
 public:
  // Creates the default profile. Volume plugins are included only with `storage`, which must
  // outlive this object.
  explicit Framework(const Storage* storage = nullptr);
  // Fails with bad_request if the profile misconfigures a plugin or names one that is neither built
  // in nor in `more`.
  static Result<Framework> make(const Profile& profile, const Storage* storage,
                                const std::map<std::string, PluginFactory>& more);

  // Picks the best node for `pod`. Ties are broken by `tie_breaker` (any number). Leaves the
  // snapshot as it was.
  Placement place(const PodInfo& pod, const Snapshot& snapshot, std::uint64_t tie_breaker) const;

  // Returns each plugin's result for every node.
  std::vector<NodeReport> explain(const PodInfo& pod, const Snapshot& snapshot) const;

  // Returns why the pod is gated, or "".
  std::string holds(const PodInfo& pod) const;
  const QueueSortPlugin* order() const noexcept { return order_; }  // null: PrioritySort
  // That of the first PostFilterPlugin that has one.
  std::optional<std::string> post_filter(const PodInfo& pod, const Snapshot& snapshot) const;
  bool preempts() const noexcept { return preempts_; }
  // Returns the bind plugins that apply to the pod.
  std::vector<BindPlugin*> binders(const PodInfo& pod) const;

 private:
  friend class Cycle;
  struct Scored {
    const ScorePlugin* plugin;
    std::int64_t weight;
  };
  struct Empty {};
  explicit Framework(Empty /*nothing yet*/) {}
  void register_plugin(const Profile& profile, Plugin* plugin);
  std::size_t enough(std::size_t nodes) const;

  std::vector<std::unique_ptr<Plugin>> plugins_;
  std::vector<const GatePlugin*> gates_;
  std::vector<const FilterPlugin*> filters_;
  const QueueSortPlugin* order_ = nullptr;
  std::vector<PostFilterPlugin*> post_filters_;
  std::vector<Scored> scorers_;
  std::vector<BindPlugin*> binders_;
  std::int64_t percentage_ = 0;
  bool preempts_ = true;
};

// The first of the best by `totals`, or another as good, by `tie_breaker`.
std::size_t pick(const std::vector<std::int64_t>& totals, std::uint64_t tie_breaker);

// How many fitting nodes are enough before scoring starts (upstream's adaptive percentage).
std::size_t nodes_to_find(std::size_t all_nodes);

}  // namespace skiff::scheduler
