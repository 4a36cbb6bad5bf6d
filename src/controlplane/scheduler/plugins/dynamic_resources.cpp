#include "plugins/dynamic_resources.hpp"

namespace skiff::scheduler::plugins {

Status DynamicResources::pre_enqueue(const PodInfo& pod) const {
  std::string reason = devices_.missing_claim_reason(*pod.object);
  if (reason.empty()) return Status::success();
  return Status::unschedulable_and_unresolvable(std::move(reason));
}

void DynamicResources::pre_filter(CycleState& cycle, const PodInfo& pod, const Snapshot&) const {
  last_attempt_.reset();
  if (!devices_.needs_devices(pod)) return;
  last_attempt_ = devices_.attempt_for(pod);
  auto state = std::make_unique<State>();
  state->attempt = last_attempt_;
  cycle.write(slot_, std::move(state));
}

std::string DynamicResources::pre_filter_rejection(const CycleState& cycle) const {
  const auto* state = cycle.read<State>(slot_);
  return state != nullptr ? state->attempt->claims().unschedulable_reason : "";
}

Status DynamicResources::filter(const CycleState& cycle, const PodInfo& pod,
                                const NodeInfo& node) const {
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

std::string DynamicResources::advice(const CycleState& cycle, const PodInfo& pod,
                                     const NodeInfo& node) const {
  const auto* state = cycle.read<State>(slot_);
  if (state == nullptr || !state->attempt->claims().unschedulable_reason.empty()) return "";
  for (const PodDeviceClaims::Allocated& allocated : state->attempt->claims().allocated) {
    if (!allocated.usable_on(node))
      return "claim " + allocated.claim->name() + " is allocated on another node";
  }
  const Result<Allocator>& allocator = state->attempt->allocator_for(pod, node);
  return allocator ? allocator->advice(node) : "";
}

std::int64_t DynamicResources::score(const CycleState& cycle, const PodInfo&,
                                     const NodeInfo& node) const {
  const auto* state = cycle.read<State>(slot_);
  const DeviceAttempt::Outcome* found = state ? state->attempt->outcome(node.name) : nullptr;
  if (found == nullptr || !found->selection) return 0;
  std::int64_t sum = 0;
  for (std::size_t i = 0; i < found->selection->size(); ++i) {
    sum += alternatives_score(found->allocator->claims()[i], (*found->selection)[i]);
  }
  return sum;
}

void DynamicResources::normalize_score(const CycleState&, const PodInfo&,
                                       const std::vector<const NodeInfo*>&,
                                       std::vector<std::int64_t>& scores) const {
  default_normalize_score(scores, false);
}

void DynamicResources::reserve(const PodInfo& pod, const std::string& node) {
  const std::shared_ptr<DeviceAttempt> attempt = std::move(last_attempt_);
  if (!attempt || attempt->pod_uid() != pod.uid) return;
  const DeviceAttempt::Outcome* found = attempt->outcome(node);
  if (found && found->selection) devices_.reserve(pod, node, *found->allocator, *found->selection);
}

Task<Result<void>> DynamicResources::pre_bind(PodInfoPtr pod, std::string /*node*/) {
  return devices_.bind(std::move(pod));
}

void DynamicResources::post_bind(const PodInfo& pod, const std::string& /*node*/) {
  devices_.release_unwritten(pod);
}

void DynamicResources::unreserve(const PodInfo& pod, const std::string& /*node*/) {
  devices_.release_unwritten(pod);
}

}  // namespace skiff::scheduler::plugins
