// The binding cycle. Most pods are bound in one batch; those that involve a bind plugin or an
// extender are bound individually.
#include "scheduler_impl.hpp"
#include "skiff/base/contain.hpp"
#include "skiff/base/log.hpp"

namespace skiff::scheduler {

using api::ObjectPtr;

Task<void> Scheduler::Impl::write(Batch batch) {
  if (batch.writes.empty()) co_return;
  const std::vector<Result<ObjectPtr>> results = co_await client_.batch(std::move(batch.writes));
  for (std::size_t i = 0; i < results.size(); ++i) settle(batch.made[i], results[i]);
}

void Scheduler::Impl::settle(const Attempt& attempt, const Result<ObjectPtr>& result) {
  if (attempt.what == Attempt::Action::note) return;  // the informer delivers the update
  const std::string& uid = attempt.pod->uid;
  if (attempt.what == Attempt::Action::rejection) {
    // If the write failed, the change that the pod waits for may never come.
    const bool failed = !result && result.error().code != Code::not_found;
    queue_.failed(uid, failed, attempt.retry_on);
    return;
  }
  if (attempt.what == Attempt::Action::preemption) {
    if (result || result.error().code == Code::not_found) return;
    log::warn("scheduler", "failed to delete preemption victim",
              {{"pod", attempt.pod->key.to_string()}, {"error", result.error()}});
    snapshot_.unmark_victim(uid);
    queue_.wake(change::pod_deleted);
    return;
  }
  finish_binding(attempt.pod, attempt.node, result ? Result<void>() : result.error());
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
  snapshot_.forget(pod->uid);
  const Code code = result.error().code;
  if (code == Code::not_found || code == Code::conflict) {
    // The pod was deleted or bound elsewhere; the informer delivers the update.
    queue_.failed(pod->uid, code == Code::conflict);
    return;
  }
  count_failure(failed_, pod->uid);
  log::warn("scheduler", "binding failed",
            {{"pod", pod->key.to_string()}, {"error", result.error()}});
  events.event(*pod->object, "Warning", "FailedScheduling", result.error().message);
  queue_.failed(pod->uid, true);
}

bool Scheduler::Impl::binds_individually(const ProfileState& profile, const PodInfo& pod) const {
  const bool by_extender = std::ranges::any_of(extenders_, [&](const auto& extender) {
    return !extender->options().bind_verb.empty() && extender->is_interested(pod);
  });
  return by_extender || !profile.framework.binders(pod).empty();
}

// Runs bind plugins until one binds the pod, falling back to the default binding.
Task<Result<void>> Scheduler::Impl::run_bind_plugins(std::vector<BindPlugin*> binders,
                                                     PodInfoPtr pod, std::string node) {
  for (BindPlugin* binder : binders) {
    SKIFF_CO_TRY(const bool done, co_await binder->bind(pod, node));
    if (done) co_return Result<void>();
  }
  for (const auto& extender : extenders_) {
    SKIFF_CO_TRY(const bool done, co_await extender->bind(pod, node));
    if (done) co_return Result<void>();
  }
  std::vector<client::Write> writes;
  writes.push_back(binding(*pod, node));
  const auto results = co_await client_.batch(std::move(writes));
  if (!results.front()) co_return results.front().error();
  co_return Result<void>();
}

Task<void> Scheduler::Impl::bind_individually(ProfileState* profile, PodInfoPtr pod,
                                              std::string node) {
  const std::vector<BindPlugin*> binders = profile->framework.binders(*pod);
  Status status;
  Changes retry_on = change::any;
  Result<void> bound;
  try {
    for (BindPlugin* binder : binders) {
      status = co_await binder->permit(pod, node);
      if (status.fits) continue;
      retry_on = binder->retry_on();
      break;
    }
    if (status.fits) bound = co_await run_bind_plugins(binders, pod, node);
  } catch (...) {
    bound = contain_exception(env_, "scheduler", pod->key.to_string());
  }
  const bool done = status.fits && bound.has_value();
  for (BindPlugin* binder : binders) binder->finished(*pod, node, done);
  if (status.fits) {
    finish_binding(pod, node, bound);
    co_return;
  }
  snapshot_.forget(pod->uid);
  count_failure(unschedulable_, pod->uid);
  std::string message;
  for (const std::string& reason : status.reasons)
    message += (message.empty() ? "" : ", ") + reason;
  profile->events->event(*pod->object, "Warning", "FailedScheduling", message);
  Batch batch;
  batch.add(unschedulable(*pod, message, "", env_.clock->wall()),
            {Attempt::Action::rejection, pod, "", retry_on});
  co_await write(std::move(batch));
}

}  // namespace skiff::scheduler
