#include "pod/container_stopper.hpp"

#include "pod/lifecycle_hooks.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/node/runtime/runtime.hpp"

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

Task<void> stop_orphan(runtime::Runtime* runtime, std::string id) {
  (void)co_await runtime->stop_container(id, kMinGracePeriod);  // else it ends with its sandbox
}

}  // namespace

Task<void> stop_orphans(const Context* ctx, TaskGroup* tasks, std::vector<std::string> sandboxes) {
  if (sandboxes.empty()) co_return;
  const auto runs = [&](const runtime::ContainerStatus& c) {
    return c.state == runtime::ContainerState::running &&
           std::ranges::count(sandboxes, c.sandbox_id) > 0;
  };
  for (const runtime::ContainerStatus& c : ctx->runtime.list_containers()) {
    if (runs(c)) tasks->spawn("stop orphan", stop_orphan(&ctx->runtime, c.id));
  }
  const TimePoint deadline = ctx->env.clock->now() + kMinGracePeriod;
  while (ctx->env.clock->now() < deadline &&
         std::ranges::any_of(ctx->runtime.list_containers(), runs))
    co_await ctx->env.clock->sleep_for(100ms);
}

Task<void> ContainerStopper::wait_for_turn(int turn, Turns turns) {
  while (turns->contains(0) || turns->contains(turn - 1)) co_await pod_.wait_changed();
}

Task<void> ContainerStopper::wait_for_hook(std::shared_ptr<Hook> state) {
  while (*state == Hook::running) co_await pod_.wait_changed();
}

Task<void> ContainerStopper::run_pre_stop(Target target, Duration timeout,
                                          std::shared_ptr<Hook> state) {
  const PodPtr pod = pod_.ptr();
  const corev1::Container container = pod_.container(target.name);
  const Result<void> done = co_await run_hook(&pod_, container, container.lifecycle().pre_stop(),
                                              target.id, sandbox_.probe_address(), timeout);
  if (!done) {
    pod_.log_warning("a preStop hook failed", done.error());
    pod_.event("Warning", "FailedPreStopHook", "PreStopHook failed", target.name);
  }
  *state = !done && done.error().reason == runtime::kRuntimeFailed ? Hook::due : Hook::done;
  pod_.notify_changed();
}

// As upstream, each attempt has the whole grace period: the last one may not have sent the signal.
Task<void> ContainerStopper::stop(Target target, Duration grace, Turns turns) {
  const std::string& name = target.name;
  const std::string& id = target.id;
  Clock& clock = *ctx_.env.clock;
  const bool with_hook = turns && grace > 0s && pod_.container(name).lifecycle().has_pre_stop();
  const auto hook = std::make_shared<Hook>(with_hook ? Hook::due : Hook::done);
  for (Backoff delays(1s, 10s);;) {
    const TimePoint start = clock.now();
    if (*hook == Hook::due) {
      // A hook that outlasts the grace period goes on until the container is killed.
      *hook = Hook::running;
      auto run = [=, this] { return run_pre_stop(target, grace + kMinGracePeriod, hook); };
      pod_.tasks().spawn("preStop hook of " + name, pod_.retry(std::move(run)));
      co_await race(wait_for_hook(hook), clock.sleep_until(start + grace));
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
  pod_.publish_status();  // shows a new generation or a resize during the grace period
  for (const Kill& k : kills) {
    using Restart = ContainerRecords::Restart;
    if (pod_.ending()) break;
    const corev1::Container container = pod_.container(k.name);
    const bool restarts = k.replaces() || restarts_after_failed_probe(*pod_, container);
    const Duration grace = probe_grace_period(container, k.reason).value_or(pod_.grace_period());
    const bool resized = k.reason == Kill::Reason::resized;
    const bool init = !resized && is_init_container(*pod_, container);
    pod_.event(
        "Normal", "Killing",
        fmt::format("{} {} {}{}", init ? "Init container" : "Container", k.name, describe(k.reason),
                    restarts && !init && !resized ? ", will be restarted" : ""),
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

Task<void> ContainerStopper::stop_one(std::string name, std::string id, Duration grace) {
  return stop_together({Target{std::move(name), std::move(id), 0}}, grace);
}

Task<void> ContainerStopper::stop_all() {
  prober_.keep_only_readiness();
  std::map<std::string, int> turns;
  for (const auto c : pod_->spec().containers()) turns[c.name()] = 0;
  const auto init = pod_->spec().init_containers();
  int turn = 0;
  for (std::size_t i = init.size(); i-- > 0;) {
    if (is_sidecar(init[i])) turns[init[i].name()] = ++turn;
  }
  std::vector<Target> targets;
  for (const auto& [name, status] : containers_.running()) {
    pod_.event("Normal", "Killing", "Stopping container " + name, name);
    targets.push_back({name, status.id, turns.contains(name) ? turns[name] : -1});
  }
  return stop_together(std::move(targets), pod_.grace_period());
}

Task<void> ContainerStopper::stop_together(std::vector<Target> targets, Duration grace) {
  const auto turns = std::make_shared<std::multiset<int>>();
  for (const Target& target : targets) turns->insert(target.turn);
  for (const Target& target : targets)
    pod_.tasks().spawn("stop " + target.name, take_turn(target, grace, turns));
  while (!turns->empty()) {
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
