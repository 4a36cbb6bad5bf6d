#include "pod/container_stopper.hpp"

#include "pod/lifecycle_hooks.hpp"
#include "skiff/base/backoff.hpp"
#include "skiff/base/contain.hpp"
#include "skiff/runtime/error_reasons.hpp"

namespace skiff::kubelet {
namespace {

// A process gets this long to exit, even if a hook or other containers used up the grace period.
constexpr Duration kMinGracePeriod = 2s;

const char* describe(Kill::Reason reason) {
  switch (reason) {
    case Kill::Reason::image_changed:
      return "definition changed, will be restarted";
    case Kill::Reason::resized:
      return "resize requires restart";
    case Kill::Reason::startup_probe:
      return "failed startup probe, will be restarted";
    case Kill::Reason::liveness_probe:
      return "failed liveness probe, will be restarted";
  }
  return "";
}

// The grace period of the probe whose failure is the reason, if it has one (KEP-2238).
std::optional<Duration> probe_grace_period(corev1::Container container, Kill::Reason reason) {
  auto probe = api::absent<corev1::Probe>();
  if (reason == Kill::Reason::startup_probe) probe = container.startup_probe();
  if (reason == Kill::Reason::liveness_probe) probe = container.liveness_probe();
  if (!probe.has_termination_grace_period_seconds()) return std::nullopt;
  return clamped_seconds(probe.termination_grace_period_seconds());
}

}  // namespace

Task<void> ContainerStopper::stop_without_hook(std::string name, std::string id, Duration grace) {
  return stop(std::move(name), std::move(id), grace, false);
}

// As upstream, each attempt has the whole grace period: the last one may not have sent the signal.
Task<void> ContainerStopper::stop(std::string name, std::string id, Duration grace,
                                  bool with_hook) {
  const PodPtr pod = pod_.ptr();
  const corev1::Container container = find_container(*pod, name);
  const corev1::LifecycleHandler hook = container.lifecycle().pre_stop();
  Clock& clock = *ctx_.env.clock;
  for (Backoff delays(1s, 10s);;) {
    const TimePoint deadline = clock.now() + grace;
    Duration rest = grace;
    if (with_hook && hook.is_set() && grace > Duration(0)) {
      auto running = run_hook(&pod_, container, hook, id, sandbox_.probe_address(), grace);
      const Result<void> done = co_await std::move(running);
      if (!done)
        pod_.event("Warning", "FailedPreStopHook", "PreStopHook failed: " + done.error().message);
      with_hook = !done && done.error().reason == runtime::kRuntimeFailed;
      rest = deadline - clock.now();
    }
    const Duration timeout = grace > Duration(0) ? std::max(rest, kMinGracePeriod) : Duration(0);
    const Result<void> stopped = co_await ctx_.runtime.stop_container(id, timeout);
    if (stopped) co_return;
    log::warn("kubelet", "failed to stop container",
              {{"pod", pod_->key().to_string()}, {"container", name}, {"error", stopped.error()}});
    pod_.event("Warning", "FailedKillPod",
               "Failed to stop container " + name + ": " + stopped.error().message);
    if (stopped.error().reason != runtime::kRuntimeFailed) co_return;
    co_await clock.sleep_for(delays.next());
  }
}

Task<void> ContainerStopper::kill(std::vector<Kill> kills) {
  for (const Kill& k : kills) {
    pod_.event("Normal", "Killing", "Container " + k.name + " " + describe(k.reason), k.name);
    const Duration grace =
        probe_grace_period(find_container(*pod_, k.name), k.reason).value_or(pod_.grace_period());
    co_await stop(k.name, k.id, grace);
    // A container that could not be stopped is not replaced; the next sync tries again.
    const auto status = ctx_.runtime.container_status(k.id);
    if (status && status->state == runtime::ContainerState::running) continue;
    prober_.forget(k.name);
    if (k.replaces()) containers_.mark_replaced(k.name);
  }
}

Task<void> ContainerStopper::stop_and_count(std::string name, std::string id, Duration grace,
                                            std::shared_ptr<int> remaining) {
  Task<void> stopping = pod_.retry([&] { return stop(name, id, grace); });
  co_await std::move(stopping);
  --*remaining;
  pod_.notify_changed();
}

std::ptrdiff_t ContainerStopper::count_ready() const {
  return std::ranges::count_if(
      containers_.names(), [this](const std::string& name) { return prober_.health(name).ready; });
}

Task<void> ContainerStopper::stop_all() {
  Duration applied_grace = pod_.grace_period();
  const TimePoint deadline = ctx_.env.clock->now() + applied_grace;
  const auto remaining = std::make_shared<int>(0);
  const auto begin_stop = [&](const std::string& name, const std::string& id, Duration grace) {
    ++*remaining;
    pod_.tasks().spawn("stop " + name, stop_and_count(name, id, grace, remaining));
  };
  ContainerRecords::Statuses others = containers_.running();
  std::vector<std::pair<std::string, std::string>> sidecars;  // names and IDs
  for (const auto c : pod_->spec().init_containers()) {
    if (!is_sidecar(c) || !others.contains(c.name())) continue;
    sidecars.emplace_back(c.name(), others.extract(c.name()).mapped().id);
  }
  for (const auto& [name, status] : others) {
    pod_.event("Normal", "Killing", "Stopping container " + name, name);
    begin_stop(name, status.id, applied_grace);
  }
  auto ready = count_ready();
  while (*remaining > 0 || !sidecars.empty()) {
    if (*remaining == 0) {
      const Duration rest = std::max<Duration>(deadline - ctx_.env.clock->now(), kMinGracePeriod);
      begin_stop(sidecars.back().first, sidecars.back().second,
                 std::min(rest, pod_.grace_period()));
      sidecars.pop_back();
      continue;
    }
    // Keep reporting readiness while the pod terminates.
    const auto was_ready = std::exchange(ready, count_ready());
    if (ready != was_ready && !pod_.lifecycle().failure() && !api::is_pod_terminal(*pod_) &&
        !containers_.running().empty()) {
      pod_.publish_status();
    }
    if (pod_.grace_period() < applied_grace) {
      applied_grace = pod_.grace_period();
      for (const auto& [name, status] : containers_.running()) {
        pod_.tasks().spawn("shorten grace period of " + name,
                           contain(ctx_.env, "kubelet", pod_->key().to_string(),
                                   stop_without_hook(name, status.id, applied_grace)));
      }
    }
    co_await pod_.wait_changed();
  }
}

}  // namespace skiff::kubelet
