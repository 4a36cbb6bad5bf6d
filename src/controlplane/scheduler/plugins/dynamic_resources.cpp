// The DynamicResources plugin: schedules pods where their ResourceClaims are, or can be, allocated
// (KEP-4381).
#include "devices/attempt.hpp"
#include "plugins/plugins.hpp"
#include "skiff/controlplane/scheduler/plugin.hpp"

namespace skiff::scheduler::plugins {
namespace {

class DynamicResources final : public PreEnqueuePlugin,
                               public FilterPlugin,
                               public ScorePlugin,
                               public BindingCyclePlugin {
 public:
  explicit DynamicResources(Devices& devices) : devices_(devices) {}
  std::string_view name() const override { return "DynamicResources"; }
  bool should_skip(const CycleState& state, const PodInfo&) const override {
    return !state.contains(slot_);
  }
  ClusterEvents events_to_register() const override {
    return cluster_event::node_added | cluster_event::node_labels |
           cluster_event::node_allocatable | cluster_event::devices;
  }

  Status pre_enqueue(const PodInfo& pod) const override {
    std::string reason = devices_.missing_claim_reason(*pod.object);
    if (reason.empty()) return Status::success();
    return Status::unschedulable_and_unresolvable(std::move(reason));
  }

  void pre_filter(CycleState& cycle, const PodInfo& pod, const Snapshot&) const override {
    last_attempt_.reset();
    if (!devices_.needs_devices(pod)) return;
    last_attempt_ = devices_.attempt_for(pod);
    auto state = std::make_unique<State>();
    state->attempt = last_attempt_;
    cycle.write(slot_, std::move(state));
  }

  std::string pre_filter_rejection(const CycleState& cycle) const override {
    const auto* state = cycle.read<State>(slot_);
    return state != nullptr ? state->attempt->claims().unschedulable_reason : "";
  }

  Status filter(const CycleState& cycle, const PodInfo& pod, const NodeInfo& node) const override {
    const auto* state = cycle.read<State>(slot_);
    if (state == nullptr) return Status::success();
    DeviceAttempt& attempt = *state->attempt;
    if (!attempt.claims().unschedulable_reason.empty())
      return Status::unschedulable_and_unresolvable(attempt.claims().unschedulable_reason);
    for (const PodDeviceClaims::Allocated& allocated : attempt.claims().allocated) {
      if (!allocated.usable_on(node))
        return Status::unschedulable_and_unresolvable("resourceclaim not available on the node");
    }
    const Result<Allocator>& allocator = attempt.allocator_for(pod, node);
    if (!allocator) return Status::unschedulable_and_unresolvable(allocator.error().message);
    // A postponed node counts as feasible, so that no more are postponed than the cycle needs.
    const DeviceAttempt::Outcome* outcome = attempt.search(pod, node);
    if (outcome == nullptr || outcome->selection) return Status::success();
    const Error& error = outcome->selection.error();
    // Trying other nodes would hide an invalid claim or class.
    return error.code == Code::bad_request ? Status::error(error.message)
                                           : Status::unschedulable_and_unresolvable(error.message);
  }

  std::string advice(const CycleState& cycle, const PodInfo& pod,
                     const NodeInfo& node) const override {
    const auto* state = cycle.read<State>(slot_);
    if (state == nullptr || !state->attempt->claims().unschedulable_reason.empty()) return "";
    for (const PodDeviceClaims::Allocated& allocated : state->attempt->claims().allocated) {
      if (!allocated.usable_on(node))
        return "claim " + allocated.claim->name() + " is allocated on another node";
    }
    const Result<Allocator>& allocator = state->attempt->allocator_for(pod, node);
    return allocator ? allocator->advice(node) : "";
  }

  std::int64_t score(const CycleState& cycle, const PodInfo&, const NodeInfo& node) const override {
    const auto* state = cycle.read<State>(slot_);
    const DeviceAttempt::Outcome* found = state ? state->attempt->outcome(node.name) : nullptr;
    if (found == nullptr || !found->selection) return 0;
    std::int64_t sum = 0;
    for (std::size_t i = 0; i < found->selection->size(); ++i) {
      sum += alternatives_score(found->allocator->claims()[i], (*found->selection)[i]);
    }
    return sum;
  }

  void normalize_score(const CycleState&, const PodInfo&, const std::vector<const NodeInfo*>&,
                       std::vector<std::int64_t>& scores) const override {
    default_normalize_score(scores, false);
  }

  bool is_interested(const PodInfo& pod) const override { return devices_.needs_devices(pod); }

  void reserve(const PodInfo& pod, const std::string& node) override {
    const std::shared_ptr<DeviceAttempt> attempt = std::move(last_attempt_);
    if (!attempt || attempt->pod_uid() != pod.uid) return;
    const DeviceAttempt::Outcome* found = attempt->outcome(node);
    if (found && found->selection)
      devices_.reserve(pod, node, *found->allocator, *found->selection);
  }

  Task<Result<void>> pre_bind(PodInfoPtr pod, std::string /*node*/) override {
    return devices_.bind(std::move(pod));
  }

  void post_bind(const PodInfo& pod, const std::string& /*node*/) override {
    devices_.release_unwritten(pod);
  }

  void unreserve(const PodInfo& pod, const std::string& /*node*/) override {
    devices_.release_unwritten(pod);
  }

 private:
  struct State final : StateData {
    std::shared_ptr<DeviceAttempt> attempt;
  };

  Devices& devices_;
  // The attempt of the last pre_filter(), for reserve(), which has no CycleState.
  mutable std::shared_ptr<DeviceAttempt> last_attempt_;
};

}  // namespace

Result<PluginPtr> make_dynamic_resources(const api::Value& args, Devices& devices) {
  SKIFF_TRY(const auto parsed, DynamicResourcesArgs::parse(args));
  devices.set_binding_timeout(parsed.binding_timeout);
  return PluginPtr(std::make_unique<DynamicResources>(devices));
}

}  // namespace skiff::scheduler::plugins
