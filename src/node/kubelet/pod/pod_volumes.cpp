#include "pod/pod_volumes.hpp"

#include "common/operation_metrics.hpp"
#include "skiff/lib/base/contain.hpp"
#include "volumes/csi_volumes.hpp"

namespace skiff::kubelet {

Task<Result<void>> PodVolumes::set_up() {
  // Each source costs a request, a token or a key, outside the pod's cgroup.
  constexpr std::size_t kMaxSources = 2000;
  std::size_t sources = 0;
  for (const auto volume : pod_->spec().volumes()) sources += volume.projected().sources().size();
  if (sources > kMaxSources) {
    co_return invalid(fmt::format("the pod's projected volumes have {} sources; the limit is {}",
                                  sources, kMaxSources));
  }
  const Result<void> done =
      co_await ctx_.volumes.set_up(pod_.ptr(), ctx_.sources(sandbox_.ip(), sandbox_.second_ip()));
  if (ctx_.objects.is_polled(pod_->uid()) && !std::exchange(reported_polling_, true)) {
    pod_.event("Warning", "TooManyWatches",
               "The node is short of watches, and this namespace is among those with the most. "
               "Changes take up to a minute to reach the pod's volumes.");
  }
  co_return done;
}

Task<void> PodVolumes::wait_abandoned() {
  co_await pod_.wait_ending();
  // A CSI driver would go on with a cancelled call, and could mount after the tear-down.
  constexpr Duration kCsiCallAllowance = 2min;
  if (ctx_.volumes.has_csi_volumes(pod_->uid()))
    co_await ctx_.env.clock->sleep_for(kCsiCallAllowance);
}

Task<Result<void>> PodVolumes::set_up_unless_ending() {
  const std::optional<Result<void>> done = co_await race_for(set_up(), wait_abandoned());
  if (done) co_return *done;
  co_return Error{Code::canceled, "the pod ended before its volumes were set up"};
}

Task<Result<void>> PodVolumes::mount(bool report_unavailable) {
  if (refresh_ == Refresh::running) co_return Result<void>();
  const TimePoint start_time = ctx_.env.clock->now();
  const Result<void> mounted = co_await set_up_unless_ending();
  if (!mounted && pod_.ending()) co_return mounted;
  record_volume_mount(ctx_.env, start_time, mounted.has_value());
  if (mounted) {
    start_refresh();
    co_return mounted;
  }
  const Error& error = mounted.error();
  if (exceeds_attach_limit(error)) {
    pod_.lifecycle().fail({"VolumeAttachmentLimitExceeded", error.message});
    pod_.sync_trigger().request();
  }
  if (report_unavailable || error.code != Code::unavailable)
    pod_.event("Warning", "FailedMount", error.message);
  co_return mounted;
}

Task<void> PodVolumes::restore() {
  if (!co_await set_up_unless_ending()) pod_.refresh_trigger().request();
  start_refresh();
}

Task<bool> PodVolumes::tear_down() {
  const std::string uid = pod_->uid();
  const Result<void> removed = co_await ctx_.volumes.tear_down(uid);
  if (removed) co_return true;
  pod_.log_warning("failed to remove volumes", removed.error());
  if (removed.error().code == Code::timeout) {
    pod_.event("Warning", "FailedUnmount", "Failed to remove volumes: " + removed.error().message);
  }
  co_return false;
}

void PodVolumes::start_refresh() {
  refresh_ = Refresh::running;
  pod_.tasks().spawn("volume refresh", run_refresh());
}

Task<void> PodVolumes::stop_refresh() {
  if (refresh_ == Refresh::stopped) co_return;
  refresh_ = Refresh::stopping;
  refresh_changed_.notify_all();
  co_await wait_while(Refresh::stopping);
}

Task<void> PodVolumes::wait_while(Refresh state) {
  while (refresh_ == state) co_await refresh_changed_.wait();
}

Task<void> PodVolumes::run_refresh() {
  co_await race(refresh_loop(), wait_while(Refresh::running));
  refresh_ = Refresh::stopped;
  refresh_changed_.notify_all();
}

// Timers stop during a suspend, so this polls. All pods do so at once, to share one wake-up.
Task<void> PodVolumes::wait_for_clock_jump() {
  constexpr Duration kPeriod = 10s;
  Clock& clock = *ctx_.env.clock;
  for (;;) {
    co_await clock.sleep_for(kPeriod - clock.now().time_since_epoch() % kPeriod);
    if (ctx_.volumes.clock_jumped(pod_->uid())) co_return;
  }
}

Task<void> PodVolumes::refresh_loop() {
  int failures = 0;
  TimePoint next = ctx_.volumes.next_renewal(pod_->uid());
  while (refresh_ == Refresh::running) {
    co_await race(pod_.refresh_trigger().wait(next), wait_for_clock_jump());
    const std::size_t set_up_before = ctx_.volumes.count_set_up(pod_->uid());
    const Result<void> refreshed =
        co_await contain(ctx_.env, "kubelet", pod_->key().to_string(), set_up());
    if (refreshed) {
      // A container may be waiting for the volume.
      const bool added = ctx_.volumes.count_set_up(pod_->uid()) > set_up_before;
      if (std::exchange(failures, 0) > 0 || added) pod_.sync_trigger().request();
      next = ctx_.volumes.next_renewal(pod_->uid());
      continue;
    }
    next = ctx_.env.clock->now() + set_up_retry_delay(failures++);
    // The objects that a deleted pod refers to are often deleted with it.
    if (!pod_.stopping()) pod_.event("Warning", "FailedMount", refreshed.error().message);
  }
}

}  // namespace skiff::kubelet
