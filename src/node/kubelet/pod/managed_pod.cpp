#include "pod/managed_pod.hpp"

#include "skiff/lib/base/contain.hpp"

namespace skiff::kubelet {

void ManagedPod::fail(PodFailure failure, Duration grace) {
  failure_grace_ = grace;
  lifecycle_.fail(std::move(failure));
}

Task<void> ManagedPod::wait_ending() {
  while (!ending()) co_await changed_.wait();
}

Duration ManagedPod::grace_period() const {
  // An earlier kubelet has already granted the grace period of a disruption that it began.
  if (removed_ || (!failure_grace_ && lifecycle_.failure() && lifecycle_.failure()->disrupted))
    return 1s;
  Duration grace = 30s;
  if (const auto metadata = pod_->metadata(); metadata.has_deletion_grace_period_seconds()) {
    grace = clamped_seconds(metadata.deletion_grace_period_seconds());
  } else if (pod_->spec().has_termination_grace_period_seconds()) {
    grace = clamped_seconds(pod_->spec().termination_grace_period_seconds());
  }
  grace = std::min({grace, suspend_grace_.value_or(grace), failure_grace_.value_or(grace)});
  return stopping() || failure_grace_ ? std::max<Duration>(grace, 1s) : grace;
}

void ManagedPod::notify_changed() {
  sync_trigger_.request();
  refresh_trigger_.request();
  changed_.notify_all();
}

Task<void> ManagedPod::wait_changed() { return changed_.wait(); }

Task<void> ManagedPod::retry(std::function<Task<void>()> step) const {
  return retry_on_exception(ctx_.env, "kubelet", pod_->key().to_string(), std::move(step));
}

void ManagedPod::event(std::string_view type, std::string_view reason, std::string message,
                       const std::string& container) const {
  ctx_.events.event(*pod_.object(), type, reason, std::move(message),
                    container.empty() ? "" : container_field(*pod_, containers_[container]));
}

void ManagedPod::log_warning(std::string_view message, const Error& error) const {
  log::warn("kubelet", message, {{"pod", pod_->key().to_string()}, {"error", error}});
}

}  // namespace skiff::kubelet
