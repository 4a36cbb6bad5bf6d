// Selects a node for a pod and records the result.
#include "devices/attempt.hpp"
#include "scheduler_impl.hpp"

namespace skiff::scheduler {

bool Scheduler::Impl::uses_extenders(const PodInfo& pod) const {
  return std::ranges::any_of(extenders_, [&](const auto& e) { return e->is_interested(pod); });
}

ScheduleResult Scheduler::Impl::schedule_pod(ProfileState& profile, const PodInfoPtr& pod,
                                             std::uint64_t tie_breaker) {
  const TimePoint start = env_.clock->now();
  ScheduleResult result = profile.cycles->cycle_for(pod).schedule_pod(tie_breaker);
  algorithm_duration_.observe(std::chrono::duration<double>(env_.clock->now() - start).count());
  return result;
}

// Also handles devices and extenders. Call Devices::end_attempt() after using the result.
Task<Result<ScheduleResult>> Scheduler::Impl::schedule_suspending(ProfileState* profile,
                                                                  PodInfoPtr pod) {
  const std::uint64_t tie_breaker = env_.random->next();
  if (devices_.needs_devices(*pod))
    SKIFF_CO_CHECK(co_await search_devices(profile, pod, tie_breaker));
  if (!uses_extenders(*pod)) co_return schedule_pod(*profile, pod, tie_breaker);
  co_return co_await schedule_with_extenders(profile, pod, tie_breaker);
}

// Searches for devices on every node that placing the pod, or preempting for it, will consider.
Task<Result<void>> Scheduler::Impl::search_devices(ProfileState* profile, PodInfoPtr pod,
                                                   std::uint64_t tie_breaker) {
  const std::shared_ptr<DeviceAttempt> attempt = devices_.begin_attempt(*pod);
  attempt->set_postponing(true);
  for (;;) {
    if (const NodeInfo* node = snapshot_.find(pod->nominated_node); node && node->exists())
      attempt->search(*pod, *node);
    const FilterOutcome found = profile->cycles->cycle_for(pod).find_nodes_that_fit(tie_breaker);
    if (found.feasible.empty() && pod->can_preempt &&
        profile->framework.uses_default_preemption()) {
      for (const NodeInfo* node : found.preemption_nodes) attempt->search(*pod, *node);
    }
    if (!attempt->has_postponed()) break;
    SKIFF_CO_CHECK(annotate(co_await attempt->run_postponed(), "failed to search for devices"));
  }
  attempt->set_postponing(false);
  co_return Result<void>();
}

// Nodes can change during extender calls, so they are tracked by name and rechecked afterwards.
Task<Result<ScheduleResult>> Scheduler::Impl::schedule_with_extenders(ProfileState* profile,
                                                                      PodInfoPtr pod,
                                                                      std::uint64_t tie_breaker) {
  ExtenderNodes candidates;
  FilterOutcome found = profile->cycles->cycle_for(pod).find_nodes_that_fit(tie_breaker);
  for (const NodeInfo* node : found.feasible) candidates.push_back(nodes_.get("", node->name));
  std::map<std::string, std::int64_t> extender_scores;
  for (const auto& extender : extenders_) {
    SKIFF_CO_TRY(candidates, co_await extender->filter(pod, candidates, &found.reasons));
  }
  for (const auto& extender : extenders_) {
    const auto given = co_await extender->prioritize(pod, candidates);
    for (const auto& [node, score] : given) extender_scores[node] += score;
  }
  SchedulingCycle& cycle = profile->cycles->cycle_for(pod);
  std::vector<NodeInfo*> feasible;
  for (const auto& candidate : candidates) {
    NodeInfo* node = snapshot_.find(candidate->name());
    if (node != nullptr && node->exists() && cycle.filter(*node).is_success())
      feasible.push_back(node);
  }
  if (feasible.empty()) {
    if (!found.feasible.empty()) found.retry_on = cluster_event::all;
    found.preemption_nodes = cycle.find_nodes_that_fit(tie_breaker).preemption_nodes;
    co_return co_await preempt_with_extenders(profile, pod, cycle.unschedulable(std::move(found)));
  }
  ScheduleResult result;
  result.node = snapshot_.find(pod->nominated_node);
  if (std::ranges::count(feasible, result.node) > 0) co_return result;
  std::vector<std::int64_t> totals = cycle.prioritize_nodes(feasible);
  for (std::size_t i = 0; i < feasible.size(); ++i) totals[i] += extender_scores[feasible[i]->name];
  result.node = feasible[select_host(totals, tie_breaker)];
  co_return result;
}

Task<Result<ScheduleResult>> Scheduler::Impl::preempt_with_extenders(ProfileState* profile,
                                                                     PodInfoPtr pod,
                                                                     ScheduleResult result) {
  if (!profile->framework.uses_default_preemption() || !pod->can_preempt ||
      waits_for_victims(*pod, result))
    co_return result;
  VictimsByNode candidates = preemption_candidates(
      profile->cycles->cycle_for(pod), result.preemption_nodes, budgets_, env_.random->next());
  if (candidates.empty()) co_return result;
  result.preemption_nodes.clear();  // nodes may be deleted during the extender call
  for (const auto& extender : extenders_) {
    SKIFF_CO_TRY(candidates, co_await extender->preempt(pod, std::move(candidates), &snapshot_));
  }
  result.extender_candidates = std::move(candidates);
  co_return result;
}

// Adds the writes for a successful or failed scheduling attempt to `batch`.
void Scheduler::Impl::handle_result(ProfileState& profile, const PodInfoPtr& pod,
                                    ScheduleResult result, Batch& batch) {
  if (result.node != nullptr) {
    const std::string& node = result.node->name;
    // A pod that waits for volumes stays assumed until its next attempt, because they may tie it to
    // this node.
    snapshot_.assume_pod(pod, node);
    if (defer_until_volumes_bound(pod, *result.node, batch)) return;
    // No event tells when an extender would answer differently.
    if (queue_.is_resync(pod->uid) && !uses_extenders(*pod))
      client::report_missed_wake_up(env_, "scheduler", pod->key);
    if (binds_individually(profile, *pod)) {
      // Reserve runs now, so that the next pod is not given the same resources.
      for (BindingCyclePlugin* plugin : profile.framework.binding_plugins(*pod))
        plugin->reserve(*pod, node);
      tasks_->spawn("binding", bind_individually(&profile, pod, node));
    } else {
      batch.add(binding_write(*pod, node), {WritePurpose::Action::binding, pod, node});
    }
    return;
  }
  if (result.error) return reject(pod, {result.message, "", true}, result.retry_on, batch);
  if (devices_.needs_devices(*pod)) {
    if (auto write = devices_.deallocation_write(*pod, snapshot_)) batch.add(std::move(*write), {});
  }
  std::string message = result.message;
  const std::string nominated = preempt(profile, pod, result, message, batch);
  // A nominated pod also waits for its victims to be deleted.
  if (!nominated.empty()) result.retry_on |= cluster_event::pod_deleted;
  reject(pod, {message, nominated}, result.retry_on, batch);
}

// Reserves volumes for WaitForFirstConsumer PVCs. Returns true if the pod has to wait until they
// are bound.
bool Scheduler::Impl::defer_until_volumes_bound(const PodInfoPtr& pod, const NodeInfo& node,
                                                Batch& batch) {
  constexpr Duration kBindTimeout = std::chrono::minutes(10);
  if (pod->pvc_names.empty()) return false;
  const PodVolumeClaims claims = storage_.claims_of(*pod);
  if (claims.all_bound) return false;
  if (const auto elapsed = queue_.elapsed(pod->uid); elapsed && elapsed->volumes >= kBindTimeout) {
    const Error timeout{Code::timeout, "binding volumes: context deadline exceeded"};
    fail(*pod, annotate(timeout, kVolumeBindingStep), batch);
    return true;
  }
  announce_node(*pod, node.name, batch);
  std::vector<client::Write> writes = storage_.reserve(claims, node);
  if (writes.empty()) {
    queue_.wait_for_volumes(pod->uid);
  } else if (queue_.is_resync(pod->uid) && !uses_extenders(*pod)) {
    client::report_missed_wake_up(env_, "scheduler", pod->key);
  }
  for (client::Write& update : writes) {
    const std::string uid = api::ObjectView(update.object).uid();
    batch.add(std::move(update), {WritePurpose::Action::reservation, pod, uid});
  }
  return true;
}

// Preempts lower-priority pods. Returns the node, or "" with the reason appended to `message`.
std::string Scheduler::Impl::preempt(ProfileState& profile, const PodInfoPtr& pod,
                                     const ScheduleResult& result, std::string& message,
                                     Batch& batch) {
  if (const auto node = profile.framework.run_post_filter_plugins(*pod, snapshot_)) {
    snapshot_.add_nominated_pod(pod, *node);
    return *node;
  }
  if (snapshot_.nodes().empty() || !profile.framework.uses_default_preemption()) return "";
  if (!pod->can_preempt) {
    message += " preemption: not eligible due to preemptionPolicy=Never.";
    return pod->nominated_node;
  }
  if (waits_for_victims(*pod, result)) {
    message += " preemption: not eligible due to a terminating pod on the nominated node.";
    return pod->nominated_node;
  }
  const Preemption preemption =
      result.extender_candidates
          ? select_candidate(*result.extender_candidates, snapshot_, budgets_)
          : select_victims(profile.cycles->cycle_for(pod), result.preemption_nodes, budgets_,
                           env_.random->next());
  if (preemption.node == nullptr) {
    message += " preemption: " + preemption.message;
    snapshot_.delete_nominated_pod(pod->uid);
    return "";
  }
  const std::string& node = preemption.node->name;
  for (const PodInfoPtr& victim : preemption.victims) {
    if (snapshot_.is_terminating(*victim)) continue;
    if (queue_.contains(victim->uid) && !queue_.elapsed(victim->uid)) {
      // It only waits for its volumes, so it loses its node and is not deleted.
      release_node(victim->uid);
      queue_.requeue_pod(victim->uid);
    } else {
      snapshot_.mark_victim(victim->uid);
      batch.add(disruption_target_patch(*victim, profile.name, env_.clock->wall()), {});
      batch.add(delete_write(*victim), {WritePurpose::Action::preemption, victim, ""});
    }
    profile.events->event(*victim->object, "Normal", "Preempted",
                          "Preempted by pod " + pod->uid + " on node " + node);
  }
  // Clear the nominations of lower-priority pods on this node.
  const std::vector<PodInfoPtr> others = preemption.node->nominated_pods;
  for (const PodInfoPtr& other : others) {
    if (other->priority >= pod->priority) continue;
    snapshot_.delete_nominated_pod(other->uid);
    batch.add(nomination_patch(*other, ""), {});
    queue_.requeue_pod(other->uid);
  }
  snapshot_.add_nominated_pod(pod, node);
  return node;
}

// Returns true if the pod's preemption victims are still terminating on a node that it can use.
bool Scheduler::Impl::waits_for_victims(const PodInfo& pod, const ScheduleResult& result) const {
  const NodeInfo* node = snapshot_.find(pod.nominated_node);
  return node != nullptr && std::ranges::count(result.preemption_nodes, node) > 0 &&
         std::any_of(node->pods.begin(), node->pods.end(), [&](const PodInfoPtr& other) {
           // The cache may show neither the condition nor the deletion of a new victim.
           return other->priority < pod.priority && snapshot_.is_terminating(*other) &&
                  (!other->deleting || was_preempted(*other));
         });
}

}  // namespace skiff::scheduler
