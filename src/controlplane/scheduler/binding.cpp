// The binding cycle. Most pods are bound in one batch; those that involve a binding cycle plugin or
// an extender are bound individually.
#include "scheduler_impl.hpp"
#include "skiff/api/client/conflict.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::scheduler {

using api::ObjectPtr;

Task<void> Scheduler::Impl::write(Batch batch) {
  if (batch.writes.empty()) co_return;
  const std::vector<Result<ObjectPtr>> results = co_await client_.batch(std::move(batch.writes));
  for (std::size_t i = 0; i < results.size(); ++i)
    handle_write_result(batch.purposes[i], results[i]);
}

void Scheduler::Impl::handle_write_result(const WritePurpose& purpose,
                                          const Result<ObjectPtr>& result) {
  if (purpose.action == WritePurpose::Action::none) return;  // the informer delivers the update
  const std::string& uid = purpose.pod->uid;
  if (purpose.action == WritePurpose::Action::rejection) {
    // If the write failed, the event that the pod waits for may never come.
    if (!result && result.error().code != Code::not_found) return queue_.retry_after_backoff(uid);
    return queue_.add_unschedulable(uid, purpose.retry_on);
  }
  if (purpose.action == WritePurpose::Action::preemption) {
    if (result || result.error().code == Code::not_found) return;
    log::warn("scheduler", "failed to delete preemption victim",
              {{"pod", purpose.pod->key.to_string()}, {"error", result.error()}});
    snapshot_.unmark_victim(uid);
    queue_.move_to_active_or_backoff(cluster_event::pod_deleted);
    return;
  }
  finish_binding(purpose.pod, purpose.node, result ? Result<void>() : result.error());
}

void Scheduler::Impl::finish_binding(const PodInfoPtr& pod, const std::string& node,
                                     const Result<void>& result) {
  client::EventRecorder& events = *profile_state_of(pod->scheduler_name)->events;
  if (result) {
    scheduled_.count.add();
    observe_scheduled(pod->uid);
    events.event(*pod->object, "Normal", "Scheduled",
                 "Successfully assigned " + pod->key.to_string() + " to " + node);
    queue_.done(pod->uid);
    return;
  }
  snapshot_.forget_pod(pod->uid);
  const Code code = result.error().code;
  // The pod was deleted or bound elsewhere; the informer delivers the update.
  if (code == Code::not_found) return queue_.add_unschedulable(pod->uid);
  if (client::is_conflict(result.error())) return queue_.retry_after_backoff(pod->uid);
  count_failure(failed_, pod->uid);
  log::warn("scheduler", "binding failed",
            {{"pod", pod->key.to_string()}, {"error", result.error()}});
  events.event(*pod->object, "Warning", "FailedScheduling", result.error().message);
  queue_.retry_after_backoff(pod->uid);
}

bool Scheduler::Impl::binds_individually(const ProfileState& profile, const PodInfo& pod) const {
  const bool by_extender = std::ranges::any_of(extenders_, [&](const auto& extender) {
    return !extender->options().bind_verb.empty() && extender->is_interested(pod);
  });
  return by_extender || !profile.framework.binding_plugins(pod).empty();
}

// Runs PreBind, then binds through the first plugin or extender that does, or else with a Binding.
Task<Result<void>> Scheduler::Impl::run_bind_plugins(
    std::vector<BindingCyclePlugin*> binding_plugins, PodInfoPtr pod, std::string node) {
  for (BindingCyclePlugin* plugin : binding_plugins) {
    SKIFF_CO_CHECK(co_await plugin->pre_bind(pod, node));
  }
  for (BindingCyclePlugin* plugin : binding_plugins) {
    SKIFF_CO_TRY(const bool done, co_await plugin->bind(pod, node));
    if (done) co_return Result<void>();
  }
  for (const auto& extender : extenders_) {
    SKIFF_CO_TRY(const bool done, co_await extender->bind(pod, node));
    if (done) co_return Result<void>();
  }
  std::vector<client::Write> writes;
  writes.push_back(binding_write(*pod, node));
  const auto results = co_await client_.batch(std::move(writes));
  if (!results.front()) co_return results.front().error();
  co_return Result<void>();
}

Task<void> Scheduler::Impl::bind_individually(ProfileState* profile, PodInfoPtr pod,
                                              std::string node) {
  const std::vector<BindingCyclePlugin*> binding_plugins = profile->framework.binding_plugins(*pod);
  Status status;
  ClusterEvents retry_on = cluster_event::all;
  Result<void> bound;
  try {
    for (BindingCyclePlugin* plugin : binding_plugins) {
      status = co_await plugin->permit(pod, node);
      if (status.is_success()) continue;
      retry_on = plugin->events_to_register();
      break;
    }
    if (status.is_success()) bound = co_await run_bind_plugins(binding_plugins, pod, node);
  } catch (...) {
    bound = contain_exception(env_, "scheduler", pod->key.to_string());
  }
  const bool done = status.is_success() && bound.has_value();
  for (BindingCyclePlugin* plugin : binding_plugins) {
    if (done) {
      plugin->post_bind(*pod, node);
    } else {
      plugin->unreserve(*pod, node);
    }
  }
  if (status.is_success()) {
    finish_binding(pod, node, bound);
    co_return;
  }
  snapshot_.forget_pod(pod->uid);
  count_failure(unschedulable_, pod->uid);
  const std::string message = status.message();
  profile->events->event(*pod->object, "Warning", "FailedScheduling", message);
  Batch batch;
  batch.add(unschedulable_patch(*pod, message, "", env_.clock->wall()),
            {WritePurpose::Action::rejection, pod, "", retry_on});
  co_await write(std::move(batch));
}

}  // namespace skiff::scheduler
