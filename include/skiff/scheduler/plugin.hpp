// Scheduler plugins: the scheduling framework's extension points (KEP-624) as classes.
//
//   upstream's name             here
//   PreEnqueue                  GatePlugin::holds
//   QueueSort                   QueueSortPlugin::before
//   PreFilter, PreScore         Plugin::prepare, Plugin::skips, Plugin::moved
//   Filter                      FilterPlugin::filter
//   PostFilter                  PostFilterPlugin::post_filter
//   Score, NormalizeScore       ScorePlugin::score, ScorePlugin::normalize
//   Permit, PreBind, Bind       BindPlugin::permit, BindPlugin::bind
//   Reserve, PostBind           BindPlugin::reserved, BindPlugin::finished
//   EnqueueExtensions           Plugin::retry_on
//
// A custom plugin is a class plus a factory in Options::plugins (scheduler.hpp); profiles then name
// it like any other:
//
//   class OnlyMondays final : public scheduler::FilterPlugin { ... };
//   options.plugins["OnlyMondays"] = [](const api::Value& args) -> Result<scheduler::PluginPtr> {
//     return scheduler::PluginPtr(std::make_unique<OnlyMondays>(args["until"].as_string()));
//   };
//
// Everything runs on the event loop. Methods that are not coroutines must not block, and are called
// for many nodes: work that is the same for all of them belongs in prepare().
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/base/task.hpp"
#include "skiff/scheduler/snapshot.hpp"

namespace skiff::scheduler {

// A bit set of cluster events that can make a pending pod schedulable.
using Changes = std::uint32_t;
namespace change {
inline constexpr Changes node_added = 1U << 0U;
inline constexpr Changes node_deleted = 1U << 1U;
inline constexpr Changes node_resources = 1U << 2U;
inline constexpr Changes node_labels = 1U << 3U;
inline constexpr Changes node_taints = 1U << 4U;  // and cordons
inline constexpr Changes pod_deleted = 1U << 5U;  // terminated, deleted, or requests reduced
inline constexpr Changes pod_added = 1U << 6U;    // scheduled or relabeled
inline constexpr Changes storage = 1U << 7U;
inline constexpr Changes namespaces = 1U << 8U;
inline constexpr Changes devices = 1U << 9U;  // including ResourceClaims
inline constexpr Changes any = ~Changes{0};
}  // namespace change

// A plugin's result for one pod on one node.
struct Status {
  bool fits = true;
  // Grouped in the pod's message: "1 Insufficient cpu, 2 node(s) were unschedulable".
  std::vector<std::string> reasons;
  // Preempting pods on this node would not help (upstream: UnschedulableAndUnresolvable).
  bool lasting = false;
  // The pod itself has a problem and must not be scheduled, even if other nodes would accept it.
  bool for_all = false;
  bool operator==(const Status&) const = default;
  static Status yes() { return {}; }
  static Status no(std::string reason) { return {false, {std::move(reason)}, false}; }
  static Status never(std::string reason) { return {false, {std::move(reason)}, true}; }
  static Status wrong(std::string reason) { return {false, {std::move(reason)}, true, true}; }
};

inline constexpr std::int64_t kMaxNodeScore = 100;

// State that a plugin precomputes for a pod before nodes are evaluated.
struct PluginState {
  virtual ~PluginState() = default;
};

// The state of one pod's scheduling cycle, with one slot per plugin.
class CycleState {
 public:
  explicit CycleState(std::size_t plugins) : slots_(plugins) {}
  void set(std::size_t slot, std::unique_ptr<PluginState> state) {
    slots_[slot] = std::move(state);
  }
  bool has(std::size_t slot) const { return slots_[slot] != nullptr; }
  template <class T>
  const T* get(std::size_t slot) const {
    return static_cast<const T*>(slots_[slot].get());
  }
  template <class T>
  T* edit(std::size_t slot) {
    return static_cast<T*>(slots_[slot].get());
  }

 private:
  std::vector<std::unique_ptr<PluginState>> slots_;
};

// Which of a plugin's results can be reused for pods of the same template (PodInfo::same_template),
// until a node, namespace or Service changes.
enum class Sharing : std::uint8_t {
  nothing,
  state,    // prepare() runs for the first pod only; moved() reports later changes
  results,  // also filter() and score(), which depend only on the node and its pods
};

class Plugin {
 public:
  virtual ~Plugin() = default;
  // The name used in profiles.
  virtual std::string_view name() const = 0;
  // The events after which pods rejected by this plugin are retried.
  virtual Changes retry_on() const { return change::any; }
  // Runs once per pod, before any node is evaluated.
  virtual void prepare(CycleState&, const PodInfo&, const Snapshot&) const {}
  // Called after prepare(). Returns true if the plugin would accept and score all nodes equally,
  // and so can be skipped.
  virtual bool skips(const CycleState&, const PodInfo&) const { return false; }
  virtual Sharing sharing() const { return Sharing::nothing; }
  // Called after prepare() when `other` is added to `node` (`change` 1) or removed (-1), possibly
  // hypothetically. For plugins whose state counts pods.
  virtual void moved(CycleState&, const PodInfo& /*pod*/, const PodInfo& /*other*/,
                     const NodeInfo& /*node*/, int /*change*/) const {}
  // Returns a short remedy for a rejection, for `skiff why`, or "" if the reason is enough.
  virtual std::string advice(const CycleState&, const PodInfo&, const NodeInfo&) const {
    return "";
  }
  void set_slot(std::size_t slot) { slot_ = slot; }

 protected:
  std::size_t slot_ = 0;  // index into CycleState
};

using PluginPtr = std::unique_ptr<Plugin>;
// Creates a plugin from its args in a profile's pluginConfig (null if absent).
using PluginFactory = std::function<Result<PluginPtr>(const api::Value& args)>;

// PreEnqueue: decides whether a pod may enter the scheduling queue.
class GatePlugin : public virtual Plugin {
 public:
  // Returns why the pod is gated, or "" if it is not. Called when the pod is added or updated.
  virtual std::string holds(const PodInfo&) const = 0;
};

// Replaces PrioritySort. All profiles share one queue and must name the same plugin.
class QueueSortPlugin : public virtual Plugin {
 public:
  // A strict weak order that depends only on its arguments. Equal pods keep their arrival order.
  virtual bool before(const PodInfo& one, const PodInfo& other) const = 0;
};

class FilterPlugin : public virtual Plugin {
 public:
  virtual Status filter(const CycleState&, const PodInfo&, const NodeInfo&) const = 0;
};

// Called for unschedulable pods, before DefaultPreemption.
class PostFilterPlugin : public virtual Plugin {
 public:
  // Returns nullopt to defer to the next plugin. Otherwise the plugin has taken action and
  // preemption is skipped; the result is the nominated node, or "".
  virtual std::optional<std::string> post_filter(const PodInfo&, const Snapshot&) = 0;
};

class ScorePlugin : public virtual Plugin {
 public:
  // Any scale; normalize() brings all nodes' scores to 0..100.
  virtual std::int64_t score(const CycleState&, const PodInfo&, const NodeInfo&) const = 0;
  virtual void normalize(const CycleState&, const PodInfo&, const std::vector<const NodeInfo*>&,
                         std::vector<std::int64_t>&) const {}
};

// Runs between node selection and binding, while the pod's resources are reserved on the node.
class BindPlugin : public virtual Plugin {
 public:
  // Returns true if the plugin applies to the pod. Pods to which none applies are bound in one
  // batch.
  virtual bool is_interested(const PodInfo&) const { return true; }
  // Called after the resources are reserved, before permit().
  virtual void reserved(const PodInfo&, const std::string& /*node*/) {}
  // Returns when the pod may be bound, which can take long (e.g. until its whole group is scheduled
  // or a device is attached). A rejection requeues the pod.
  virtual Task<Status> permit(PodInfoPtr, std::string /*node*/) { co_return Status::yes(); }
  // Returns true if the plugin has bound the pod itself.
  virtual Task<Result<bool>> bind(PodInfoPtr, std::string /*node*/) { co_return false; }
  // Called when the pod is bound or its reservation is released. Always follows reserved().
  virtual void finished(const PodInfo&, const std::string& /*node*/, bool /*bound*/) {}
};

// Scales scores so that the largest becomes 100; `reverse` turns the order round.
void normalize_by_max(std::vector<std::int64_t>& scores, bool reverse);

}  // namespace skiff::scheduler
