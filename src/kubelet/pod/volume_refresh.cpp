// Keeps a pod's volumes up to date. This is a task of its own because the sync loop can be blocked
// for hours by an image pull, a lifecycle hook or a grace period.
#include "pod/worker.hpp"
#include "skiff/base/contain.hpp"

namespace skiff::kubelet {

void PodWorker::start_volume_refresh() {
  volumes_ready_ = true;
  refresh_running_ = true;
  tasks_.spawn("volume refresh", run_volume_refresh());
}

Task<void> PodWorker::stop_volume_refresh() {
  volumes_ready_ = false;
  changed_.notify_all();
  while (refresh_running_) co_await changed_.wait();
}

Task<void> PodWorker::run_volume_refresh() {
  const auto until_stopped = [](PodWorker* self) -> Task<void> {
    while (self->volumes_ready_) co_await self->changed_.wait();
  };
  co_await race(refresh_volumes(), until_stopped(this));
  refresh_running_ = false;
  changed_.notify_all();
}

Task<void> PodWorker::refresh_volumes() {
  // Timers stop during a suspend, so this polls. All pods do so at once, to share one wake-up.
  const auto until_clock_jumps = [](PodWorker* self) -> Task<void> {
    constexpr Duration kPeriod = 10s;
    Clock& clock = *self->env_.clock;
    for (;;) {
      co_await clock.sleep_for(kPeriod - clock.now().time_since_epoch() % kPeriod);
      if (self->ctx_.volumes.clock_jumped(self->pod_->uid())) co_return;
    }
  };
  int failures = 0;
  TimePoint next = ctx_.volumes.renewal(pod_->uid());
  while (volumes_ready_) {
    co_await race(refresh_trigger_.wait(next), until_clock_jumps(this));
    auto refresh = contain(env_, "kubelet", pod_->key().to_string(),
                           ctx_.volumes.set_up(pod_, ctx_.sources(pod_ip_, second_pod_ip_)));
    const Result<void> refreshed = co_await std::move(refresh);
    if (refreshed) {
      if (std::exchange(failures, 0) > 0) sync_trigger_.request();  // a container may be waiting
      next = ctx_.volumes.renewal(pod_->uid());
      continue;
    }
    next = env_.clock->now() + set_up_retry_delay(failures++);
    // The objects that a deleted pod refers to are often deleted with it.
    if (!stopping()) ctx_.events.event(*pod_, "Warning", "FailedMount", refreshed.error().message);
  }
}

}  // namespace skiff::kubelet
