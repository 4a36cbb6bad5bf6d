// Selects a node for a pod and records the result.
#include "devices/attempt.hpp"
#include "scheduler_impl.hpp"

namespace skiff::scheduler {

using api::ObjectPtr;

bool Scheduler::Impl::uses_extenders(const PodInfo& pod) const {
  return std::ranges::any_of(extenders_, [&](const auto& e) { return e->is_interested(pod); });
}

Placement Scheduler::Impl::place(ProfileState& profile, const PodInfoPtr& pod,
                                 std::uint64_t tie_breaker) {
  const TimePoint start = env_.clock->now();
  Placement placement = profile.templates->cycle_for(pod).place(tie_breaker);
  latency_.observe(std::chrono::duration<double>(env_.clock->now() - start).count());
  return placement;
}

// For a pod that needs devices or extenders. Call Devices::end_attempt() after using the result.
Task<Result<Placement>> Scheduler::Impl::schedule_suspending(ProfileState* profile,
                                                             PodInfoPtr pod) {
  const std::uint64_t tie_breaker = env_.random->next();
  if (devices_.concerns(*pod)) SKIFF_CO_CHECK(co_await search_devices(profile, pod, tie_breaker));
  if (!uses_extenders(*pod)) co_return place(*profile, pod, tie_breaker);
  co_return co_await schedule_with_extenders(profile, pod, tie_breaker);
}

// Searches for devices on every node that placing the pod, or preempting for it, will consider.
Task<Result<void>> Scheduler::Impl::search_devices(ProfileState* profile, PodInfoPtr pod,
                                                   std::uint64_t tie_breaker) {
  const std::shared_ptr<DeviceAttempt> attempt = devices_.begin_attempt(*pod);
  attempt->set_postponing(true);
  for (;;) {
    if (const NodeInfo* own = snapshot_.find(pod->nominated_node)) attempt->search(*pod, *own);
    const Search found = profile->templates->cycle_for(pod).search(tie_breaker);
    if (found.fitting.empty() && pod->preempts && profile->framework.preempts()) {
      for (const NodeInfo* node : found.crowded) attempt->search(*pod, *node);
    }
    if (!attempt->has_postponed()) break;
    const Result<void> searched = co_await attempt->run_postponed();
    if (!searched) co_return annotate(searched.error(), "failed to search for devices");
  }
  attempt->set_postponing(false);
  co_return Result<void>();
}

// Nodes can change during extender calls, so they are tracked by name and rechecked afterwards.
Task<Result<Placement>> Scheduler::Impl::schedule_with_extenders(ProfileState* profile,
                                                                 PodInfoPtr pod,
                                                                 std::uint64_t tie_breaker) {
  std::vector<Candidate> candidates;
  Placement none;
  std::map<std::string, std::size_t> reasons;
  {
    Cycle& cycle = profile->templates->cycle_for(pod);
    Search found = cycle.search(tie_breaker);
    for (const NodeInfo* node : found.fitting) {
      candidates.push_back({node->name, nodes_.get("", node->name)});
    }
    reasons = std::move(found.reasons);
    if (candidates.empty()) {
      none.crowded = std::move(found.crowded);
      none.retry_on = found.retry_on;
    }
  }
  std::map<std::string, std::int64_t> points;
  for (const auto& extender : extenders_) {
    if (!extender->is_interested(*pod) || candidates.empty()) continue;
    SKIFF_CO_TRY(Extender::Filtered left, co_await extender->filter(pod, candidates));
    std::erase_if(candidates, [&](const Candidate& candidate) {
      return std::ranges::find(left.nodes, candidate.name) == left.nodes.end();
    });
    for (const auto& [reason, count] : left.reasons) reasons[reason] += count;
  }
  for (const auto& extender : extenders_) {
    if (!extender->is_interested(*pod)) continue;
    const auto given = co_await extender->prioritize(pod, candidates);
    for (const auto& [node, score] : given) points[node] += score;
  }
  Cycle& cycle = profile->templates->cycle_for(pod);
  std::vector<NodeInfo*> fitting;
  for (const Candidate& candidate : candidates) {
    NodeInfo* node = snapshot_.find(candidate.name);
    const bool there = node != nullptr && node->position != NodeInfo::kNoDomain;
    if (there && cycle.filter(*node).fits) fitting.push_back(node);
  }
  if (fitting.empty()) {
    none.message = unschedulable_message(snapshot_.nodes().size(), reasons);
    co_return co_await preempt_with_extenders(profile, pod, std::move(none));
  }
  std::vector<std::int64_t> totals = cycle.totals(fitting);
  for (std::size_t i = 0; i < fitting.size(); ++i) totals[i] += points[fitting[i]->name];
  none.node = fitting[pick(totals, tie_breaker)];
  co_return none;
}

Task<Result<Placement>> Scheduler::Impl::preempt_with_extenders(ProfileState* profile,
                                                                PodInfoPtr pod, Placement none) {
  if (!profile->framework.preempts() || !pod->preempts || waits_for_victims(*pod)) co_return none;
  VictimsByNode ways = preemption_candidates(profile->templates->cycle_for(pod), none.crowded,
                                             budgets_, env_.random->next());
  if (ways.empty()) co_return none;
  none.crowded.clear();  // nodes may be deleted during the extender call
  for (const auto& extender : extenders_) {
    SKIFF_CO_TRY(ways, co_await extender->preempt(pod, std::move(ways), &snapshot_));
  }
  none.agreed = std::move(ways);
  co_return none;
}

// Adds the writes for a successful or failed scheduling attempt to `batch`.
void Scheduler::Impl::decide(ProfileState& profile, const PodInfoPtr& pod, Placement placement,
                             Batch& batch) {
  if (placement.node != nullptr) {
    const std::string& node = placement.node->name;
    if (set_selected_node(pod, node, batch)) return;
    snapshot_.assume(pod, node);
    if (binds_individually(profile, *pod)) {
      // Before the next pod is looked at: it must not get the same.
      for (BindPlugin* binder : profile.framework.binders(*pod)) binder->reserved(*pod, node);
      tasks_->spawn("binding", bind_individually(&profile, pod, node));
    } else {
      batch.add(binding(*pod, node), {Attempt::Action::binding, pod, node});
    }
    return;
  }
  count_failure(unschedulable_, pod->uid);
  if (devices_.concerns(*pod)) {
    if (auto write = devices_.deallocation_write(*pod, snapshot_)) batch.add(std::move(*write), {});
  }
  std::string message = placement.message;
  const std::string nominated = preempt(profile, pod, placement, message, batch);
  // A nominated pod also waits for its victims to be deleted.
  if (!nominated.empty()) placement.retry_on |= change::pod_deleted;
  profile.events->event(*pod->object, "Warning", "FailedScheduling", message);
  if (marked_unschedulable(*pod, message, nominated)) {
    queue_.failed(pod->uid, false, placement.retry_on);
    return;
  }
  batch.add(unschedulable(*pod, message, nominated, env_.clock->wall()),
            {Attempt::Action::rejection, pod, "", placement.retry_on});
}

// Sets the selected node on WaitForFirstConsumer PVCs. The pod is bound after they are.
bool Scheduler::Impl::set_selected_node(const PodInfoPtr& pod, const std::string& node,
                                        Batch& batch) {
  if (pod->claims.empty()) return false;
  const StorageDemand demand = storage_.demand_of(*pod);
  if (demand.settled()) return false;
  for (const ObjectPtr& claim : demand.undecided) {
    batch.add(notify_node(*claim, node), {Attempt::Action::rejection, pod, "", change::storage});
  }
  if (demand.undecided.empty()) queue_.failed(pod->uid, false, change::storage);
  return true;
}

// Preempts lower-priority pods. Returns the node, or "" with the reason appended to `message`.
std::string Scheduler::Impl::preempt(ProfileState& profile, const PodInfoPtr& pod,
                                     const Placement& placement, std::string& message,
                                     Batch& batch) {
  if (const auto node = profile.framework.post_filter(*pod, snapshot_)) {
    snapshot_.nominate(pod, *node);
    return *node;
  }
  if (snapshot_.nodes().empty() || !profile.framework.preempts()) return "";
  if (!pod->preempts) {
    message += " preemption: not eligible due to preemptionPolicy=Never.";
    return "";
  }
  if (waits_for_victims(*pod)) {
    message += " preemption: not eligible due to a terminating pod on the nominated node.";
    return pod->nominated_node;
  }
  const Preemption preemption_plan =
      placement.agreed ? select_candidate(*placement.agreed, snapshot_, budgets_)
                       : select_victims(profile.templates->cycle_for(pod), placement.crowded,
                                        budgets_, env_.random->next());
  if (preemption_plan.node == nullptr) {
    message += " preemption: " + preemption_plan.message;
    snapshot_.clear_nomination(pod->uid);
    return "";
  }
  const std::string& node = preemption_plan.node->name;
  for (const PodInfoPtr& victim : preemption_plan.victims) {
    snapshot_.mark_victim(victim->uid);
    batch.add(disruption_target(*victim, profile.name, env_.clock->wall()), {});
    batch.add(removal(*victim), {Attempt::Action::preemption, victim, ""});
    profile.events->event(*victim->object, "Normal", "Preempted",
                          "Preempted by pod " + pod->uid + " on node " + node);
  }
  // Clear the nominations of lower-priority pods on this node.
  const std::vector<PodInfoPtr> others = preemption_plan.node->nominated;
  for (const PodInfoPtr& other : others) {
    if (other->priority >= pod->priority) continue;
    snapshot_.clear_nomination(other->uid);
    batch.add(no_nomination(*other), {});
    queue_.requeue_pod(other->uid);
  }
  snapshot_.nominate(pod, node);
  return node;
}

// Returns true if the pod's preemption victims are still terminating.
bool Scheduler::Impl::waits_for_victims(const PodInfo& pod) const {
  const NodeInfo* node = pod.nominated_node.empty() ? nullptr : snapshot_.find(pod.nominated_node);
  return node != nullptr &&
         std::any_of(node->pods.begin(), node->pods.end(), [&](const PodInfoPtr& other) {
           return other->priority < pod.priority && was_preempted(*other) &&
                  snapshot_.is_terminating(*other);
         });
}

}  // namespace skiff::scheduler
