// Scheduler plugins: the extension points of the scheduling framework (KEP-624) as classes.
//
// A custom plugin is a class plus a factory in Options::plugins (scheduler.hpp); profiles then name
// it like any other:
//
//   class OnlyMondays final : public scheduler::FilterPlugin { ... };
//   options.plugins["OnlyMondays"] = [](const api::Value& args) -> Result<scheduler::PluginPtr> {
//     return scheduler::PluginPtr(std::make_unique<OnlyMondays>(args));
//   };
//
// Everything runs on the scheduler's strand. Methods that are not coroutines must not block, and
// are called for many nodes: work that is the same for all of them belongs in pre_filter().
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/controlplane/scheduler/snapshot.hpp"
#include "skiff/lib/base/task.hpp"

namespace skiff::scheduler {

// A bit set of the events that can make a pending pod schedulable.
using ClusterEvents = std::uint32_t;
namespace cluster_event {
inline constexpr ClusterEvents node_added = 1U << 0U;
inline constexpr ClusterEvents node_deleted = 1U << 1U;
inline constexpr ClusterEvents node_allocatable = 1U << 2U;
inline constexpr ClusterEvents node_labels = 1U << 3U;
inline constexpr ClusterEvents node_taints = 1U << 4U;  // and spec.unschedulable
inline constexpr ClusterEvents pod_deleted = 1U << 5U;  // terminated, deleted, or resized
inline constexpr ClusterEvents pod_added = 1U << 6U;    // scheduled or relabeled
inline constexpr ClusterEvents storage = 1U << 7U;
inline constexpr ClusterEvents namespaces = 1U << 8U;
inline constexpr ClusterEvents devices = 1U << 9U;  // including ResourceClaims
inline constexpr ClusterEvents all = ~ClusterEvents{0};
}  // namespace cluster_event

enum class StatusCode : std::uint8_t {
  success,
  unschedulable,                   // preempting pods on the node might help
  unschedulable_and_unresolvable,  // it would not
  error,  // from filter(): the pod is unschedulable, even if other nodes would accept it
};

// The result of running a plugin.
struct Status {
  StatusCode code = StatusCode::success;
  // Grouped in the pod's message: "1 Insufficient cpu, 2 node(s) were unschedulable". Not empty
  // unless the code is success.
  std::vector<std::string> reasons;

  static Status success() { return {}; }
  static Status unschedulable(std::string reason) {
    return {StatusCode::unschedulable, {std::move(reason)}};
  }
  static Status unschedulable_and_unresolvable(std::string reason) {
    return {StatusCode::unschedulable_and_unresolvable, {std::move(reason)}};
  }
  static Status error(std::string reason) { return {StatusCode::error, {std::move(reason)}}; }

  bool is_success() const noexcept { return code == StatusCode::success; }
  // The reasons, separated by commas.
  std::string message() const;
  bool operator==(const Status&) const = default;
};

inline constexpr std::int64_t kMaxNodeScore = 100;

// The base of what a plugin stores in a CycleState.
struct StateData {
  virtual ~StateData() = default;
};

// The state of one pod's scheduling cycle, with one slot per plugin.
class CycleState {
 public:
  explicit CycleState(std::size_t plugins) : slots_(plugins) {}
  void write(std::size_t slot, std::unique_ptr<StateData> data) { slots_[slot] = std::move(data); }
  bool contains(std::size_t slot) const { return slots_[slot] != nullptr; }
  // Null if nothing was written. `T` must be the type that was.
  template <class T>
  const T* read(std::size_t slot) const {
    return static_cast<const T*>(slots_[slot].get());
  }
  template <class T>
  T* read(std::size_t slot) {
    return static_cast<T*>(slots_[slot].get());
  }

 private:
  std::vector<std::unique_ptr<StateData>> slots_;
};

// Which of a plugin's results can be reused for pods of the same template (PodInfo::same_template),
// until a node, namespace or Service changes.
enum class Reuse : std::uint8_t {
  nothing,
  state,    // pre_filter() runs for the first pod only; update_with_pod() reports changes
  results,  // also filter() and score(), which depend only on the node and its pods
};

class Plugin {
 public:
  virtual ~Plugin() = default;
  // The name used in profiles.
  virtual std::string_view name() const = 0;
  // The events after which pods rejected by this plugin are retried.
  virtual ClusterEvents events_to_register() const { return cluster_event::all; }
  // Runs once per pod, before any node is evaluated. It also serves as PreScore: score() reads the
  // same state.
  virtual void pre_filter(CycleState&, const PodInfo&, const Snapshot&) const {}
  // Called after pre_filter(). Returns true if the plugin would accept all nodes and score them
  // equally (upstream: the status Skip).
  virtual bool should_skip(const CycleState&, const PodInfo&) const { return false; }
  // Called after pre_filter() when `other` is added to (`delta` 1) or removed from (-1) the node,
  // possibly hypothetically. For plugins whose state counts pods (upstream: AddPod and RemovePod).
  virtual void update_with_pod(CycleState&, const PodInfo& /*pod*/, const PodInfo& /*other*/,
                               const NodeInfo&, int /*delta*/) const {}
  virtual Reuse reuse() const { return Reuse::nothing; }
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

class PreEnqueuePlugin : public virtual Plugin {
 public:
  // Anything but success keeps the pod out of the queue. Called when the pod is added or updated.
  virtual Status pre_enqueue(const PodInfo&) const = 0;
};

// Replaces PrioritySort. All profiles share one queue and must name the same plugin.
class QueueSortPlugin : public virtual Plugin {
 public:
  // Whether `one` is scheduled first. A strict weak order that depends only on its arguments. Equal
  // pods keep their arrival order.
  virtual bool less(const PodInfo& one, const PodInfo& other) const = 0;
};

class FilterPlugin : public virtual Plugin {
 public:
  // The reason for which filter() would reject every node, or "". It becomes the pod's only reason.
  virtual std::string pre_filter_rejection(const CycleState&) const { return ""; }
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
  // Any scale, if normalize_score() brings all nodes' scores to 0..kMaxNodeScore.
  virtual std::int64_t score(const CycleState&, const PodInfo&, const NodeInfo&) const = 0;
  virtual void normalize_score(const CycleState&, const PodInfo&,
                               const std::vector<const NodeInfo*>&,
                               std::vector<std::int64_t>&) const {}
};

// Upstream's ReservePlugin, PermitPlugin, PreBindPlugin, BindPlugin and PostBindPlugin in one. A
// profile that enables the plugin at reserve, permit, preBind or bind enables all of them.
class BindingCyclePlugin : public virtual Plugin {
 public:
  // Returns true if the plugin applies to the pod. Pods to which none applies are bound in one
  // batch.
  virtual bool is_interested(const PodInfo&) const { return true; }
  // Called once the pod is assumed, before the next pod is scheduled. Either post_bind() or
  // unreserve() follows.
  virtual void reserve(const PodInfo&, const std::string& /*node*/) {}
  // Returns when the pod may be bound, which can take long, such as until its whole group is
  // scheduled. A rejection requeues the pod.
  virtual Task<Status> permit(PodInfoPtr, std::string /*node*/) { co_return Status::success(); }
  // Prepares what the pod needs on the node, such as devices. An error requeues the pod.
  virtual Task<Result<void>> pre_bind(PodInfoPtr, std::string /*node*/) {
    co_return Result<void>();
  }
  // Returns true if the plugin has bound the pod, and false to defer to the next binder.
  virtual Task<Result<bool>> bind(PodInfoPtr, std::string /*node*/) { co_return false; }
  virtual void post_bind(const PodInfo&, const std::string& /*node*/) {}
  // Called instead of post_bind() if the pod was rejected or could not be bound.
  virtual void unreserve(const PodInfo&, const std::string& /*node*/) {}
};

// Scales scores so that the largest becomes kMaxNodeScore; with `reverse`, so that it becomes 0.
void default_normalize_score(std::vector<std::int64_t>& scores, bool reverse);

}  // namespace skiff::scheduler
