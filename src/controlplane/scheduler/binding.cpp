// The binding cycle. Most pods are bound in one batch; those that involve a binding cycle plugin or
// an extender are bound individually.
#include "scheduler_impl.hpp"
#include "skiff/api/client/conflict.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::scheduler {

using api::ObjectPtr;

constexpr const char* kDefaultBinderStep = "running Bind plugin \"DefaultBinder\"";

Task<void> Scheduler::Impl::write(Batch batch) {
  while (!batch.writes.empty()) {
    Batch sent = std::exchange(batch, Batch());
    const std::vector<Result<ObjectPtr>> results = co_await client_.batch(std::move(sent.writes));
    for (std::size_t i = 0; i < results.size(); ++i)
      handle_write_result(sent.purposes[i], results[i], batch);
    // This has no effect on a pod that one of its reservations has failed.
    for (const WritePurpose& purpose : sent.purposes) {
      if (purpose.action == WritePurpose::Action::reservation)
        queue_.wait_for_volumes(purpose.pod->uid);
    }
  }
}

void Scheduler::Impl::handle_write_result(const WritePurpose& purpose,
                                          const Result<ObjectPtr>& result, Batch& batch) {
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
  if (purpose.action == WritePurpose::Action::reservation) {
    if (result) return;
    storage_.unreserve(purpose.target);
    on_pvc("", "");
    return fail(*purpose.pod, annotate(result.error(), kVolumeBindingStep), batch);
  }
  if (!result) return fail(*purpose.pod, annotate(result.error(), kDefaultBinderStep), batch);
  finish_binding(*purpose.pod, purpose.target);
}

// KEP-5278: tells autoscalers, and the next scheduler, where a pod goes whose binding takes time.
void Scheduler::Impl::announce_node(const PodInfo& pod, const std::string& node,
                                    Batch& batch) const {
  if (pod.nominated_node != node && api::feature_enabled("NominatedNodeNameForExpectation"))
    batch.add(nomination_patch(pod, node), {});
}

void Scheduler::Impl::release_node(const std::string& uid) {
  if (!snapshot_.is_assumed_pod(uid)) return;
  snapshot_.forget_pod(uid);
  queue_.on_node_released(uid);
}

void Scheduler::Impl::reject(const PodInfoPtr& pod, const NotScheduled& why, ClusterEvents retry_on,
                             Batch& batch) {
  count_failure(why.error ? failed_ : unschedulable_, pod->uid);
  profile_state_of(pod->scheduler_name)
      ->events->event(*pod->object, "Warning", "FailedScheduling", why.message);
  auto patch = not_scheduled_patch(*pod, why, env_.clock->wall());
  if (!patch) return queue_.add_unschedulable(pod->uid, retry_on);
  batch.add(std::move(*patch), {WritePurpose::Action::rejection, pod, "", retry_on});
}

void Scheduler::Impl::fail(const PodInfo& pod, const Error& error, Batch& batch) {
  release_node(pod.uid);
  // These are routine races, which the next cache update resolves.
  const bool routine = error.code == Code::not_found || client::is_conflict(error);
  const Ptr<corev1::Pod> latest = pods_.get(pod.key);
  if (!routine && latest && queue_.contains(pod.uid)) {
    count_failure(failed_, pod.uid);
    log::warn("scheduler", "failed to schedule a pod",
              {{"pod", pod.key.to_string()}, {"error", error}});
    profile_state_of(pod.scheduler_name)
        ->events->event(*latest, "Warning", "FailedScheduling", error.message);
    auto patch =
        not_scheduled_patch(PodInfo(latest), {error.message, "", true}, env_.clock->wall());
    if (patch) batch.add(std::move(*patch), {});
  }
  queue_.retry_after_backoff(pod.uid);
}

void Scheduler::Impl::finish_binding(const PodInfo& pod, const std::string& node) {
  scheduled_.count.add();
  observe_scheduled(pod.uid);
  client::EventRecorder& events = *profile_state_of(pod.scheduler_name)->events;
  events.event(*pod.object, "Normal", "Scheduled",
               "Successfully assigned " + pod.key.to_string() + " to " + node);
  queue_.done(pod.uid);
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
    const Result<void> done = co_await plugin->pre_bind(pod, node);
    if (!done)
      co_return annotate(done.error(),
                         fmt::format("running PreBind plugin \"{}\"", plugin->name()));
  }
  for (BindingCyclePlugin* plugin : binding_plugins) {
    SKIFF_CO_TRY(const bool done, co_await plugin->bind(pod, node));
    if (done) co_return Result<void>();
  }
  for (const auto& extender : extenders_) {
    const Result<bool> done = co_await extender->bind(pod, node);
    if (!done && !extender->options().ignorable) co_return done.error();
    if (!done) log::warn("scheduler", "skipping an ignorable extender", {{"error", done.error()}});
    if (done && *done) co_return Result<void>();
  }
  std::vector<client::Write> writes;
  writes.push_back(binding_write(*pod, node));
  const auto results = co_await client_.batch(std::move(writes));
  if (!results.front()) co_return annotate(results.front().error(), kDefaultBinderStep);
  co_return Result<void>();
}

Task<void> Scheduler::Impl::bind_individually(ProfileState* profile, PodInfoPtr pod,
                                              std::string node) {
  std::vector<BindingCyclePlugin*> binding_plugins = profile->framework.binding_plugins(*pod);
  Status status;
  ClusterEvents retry_on = cluster_event::all;
  Result<void> bound;
  try {
    Batch announcement;
    if (!binding_plugins.empty()) announce_node(*pod, node, announcement);
    co_await write(std::move(announcement));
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
  if (!done) std::ranges::reverse(binding_plugins);
  for (BindingCyclePlugin* plugin : binding_plugins) {
    if (done) {
      plugin->post_bind(*pod, node);
    } else {
      plugin->unreserve(*pod, node);
    }
  }
  Batch batch;
  if (done) {
    finish_binding(*pod, node);
  } else if (!bound) {
    fail(*pod, bound.error(), batch);
  } else {
    release_node(pod->uid);
    batch.add(nomination_patch(*pod, ""), {});  // `pod` is older than the announcement
    reject(pod, {unschedulable_message(1, {{status.message(), 1}}), ""}, retry_on, batch);
  }
  co_await write(std::move(batch));
}

}  // namespace skiff::scheduler
