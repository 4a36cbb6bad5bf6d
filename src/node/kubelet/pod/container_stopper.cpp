#include "pod/container_stopper.hpp"

#include "pod/lifecycle_hooks.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/node/runtime/error_reasons.hpp"

namespace skiff::kubelet {
namespace {

// A process gets this long to exit, even if a hook or other containers used up the grace period.
constexpr Duration kMinGracePeriod = 2s;

const char* describe(Kill::Reason reason) {
  switch (reason) {
    case Kill::Reason::image_changed:
      return "definition changed";
    case Kill::Reason::resized:
      return "resize requires restart";
    case Kill::Reason::startup_probe:
      return "failed startup probe";
    case Kill::Reason::liveness_probe:
      return "failed liveness probe";
    case Kill::Reason::unfinished:
      return "has not stopped yet";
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

Task<void> ContainerStopper::wait_for_turn(int turn, Turns turns) {
  while (*turns->begin() < turn) co_await pod_.wait_changed();
}

// As upstream, each attempt has the whole grace period: the last one may not have sent the signal.
Task<void> ContainerStopper::stop(Target target, Duration grace, Turns turns) {
  const std::string& name = target.name;
  const std::string& id = target.id;
  const PodPtr pod = pod_.ptr();
  const corev1::Container container = find_container(*pod, name);
  const corev1::LifecycleHandler hook = container.lifecycle().pre_stop();
  Clock& clock = *ctx_.env.clock;
  bool with_hook = turns && hook.is_set();
  for (Backoff delays(1s, 10s);;) {
    const TimePoint start = clock.now();
    if (with_hook) {
      const Result<void> done =
          co_await run_hook(&pod_, container, hook, id, sandbox_.probe_address(), grace);
      if (!done)
        pod_.event("Warning", "FailedPreStopHook", "PreStopHook failed: " + done.error().message);
      with_hook = !done && done.error().reason == runtime::kRuntimeFailed;
    }
    if (turns && target.turn > 0) {
      co_await race(wait_for_turn(target.turn, turns), clock.sleep_until(start + grace));
    }
    const Duration used = std::chrono::floor<std::chrono::seconds>(clock.now() - start);
    const Duration timeout = std::max(grace - used, kMinGracePeriod);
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
    using Restart = ContainerRecords::Restart;
    if (pod_.ending()) break;
    const corev1::Container container = find_container(*pod_, k.name);
    const bool restarts = k.replaces() || restarts_after_failed_probe(*pod_, container);
    const Duration grace = probe_grace_period(container, k.reason).value_or(pod_.grace_period());
    pod_.event("Normal", "Killing",
               fmt::format("Container {} {}{}", k.name, describe(k.reason),
                           restarts ? ", will be restarted" : ""),
               k.name);
    if (restarts) containers_.mark(k.name, k.replaces() ? Restart::replaced : Restart::unhealthy);
    co_await containers_.save();
    co_await stop_one(k.name, k.id, grace);
  }
}

Task<void> ContainerStopper::take_turn(Target target, Duration grace, Turns turns) {
  co_await pod_.retry([&] { return stop(target, grace, turns); });
  turns->erase(turns->find(target.turn));
  pod_.notify_changed();
}

std::ptrdiff_t ContainerStopper::count_ready() const {
  return std::ranges::count_if(
      containers_.names(), [this](const std::string& name) { return prober_.health(name).ready; });
}

Task<void> ContainerStopper::stop_one(std::string name, std::string id, Duration grace) {
  return stop_together({Target{std::move(name), std::move(id), 0}}, grace);
}

Task<void> ContainerStopper::stop_all() {
  prober_.keep_only_readiness();
  std::map<std::string, int> turns;
  int turn = static_cast<int>(pod_->spec().init_containers().size());
  for (const auto c : pod_->spec().init_containers()) {
    if (is_sidecar(c)) turns[c.name()] = turn--;
  }
  std::vector<Target> targets;
  for (const auto& [name, status] : containers_.running()) {
    pod_.event("Normal", "Killing", "Stopping container " + name, name);
    targets.push_back({name, status.id, turns[name]});
  }
  return stop_together(std::move(targets), pod_.grace_period());
}

Task<void> ContainerStopper::stop_together(std::vector<Target> targets, Duration grace) {
  const auto turns = std::make_shared<std::multiset<int>>();
  for (const Target& target : targets) turns->insert(target.turn);
  for (const Target& target : targets)
    pod_.tasks().spawn("stop " + target.name, take_turn(target, grace, turns));
  auto ready = count_ready();
  while (!turns->empty()) {
    // Keep reporting readiness while the pod terminates.
    const auto was_ready = std::exchange(ready, count_ready());
    if (ready != was_ready && !pod_.lifecycle().failure() && !api::is_pod_terminal(*pod_) &&
        !containers_.running().empty()) {
      pod_.publish_status();
    }
    if (pod_.ending() && pod_.grace_period() < grace) {
      grace = pod_.grace_period();
      for (const Target& target : targets) {
        pod_.tasks().spawn(
            "shorten grace period of " + target.name,
            contain(ctx_.env, "kubelet", pod_->key().to_string(), stop(target, grace, nullptr)));
      }
    }
    co_await pod_.wait_changed();
  }
}

}  // namespace skiff::kubelet
