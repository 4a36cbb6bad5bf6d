#include "pod/plan.hpp"

#include <algorithm>

namespace skiff::kubelet {
namespace {

using runtime::ContainerState;
using runtime::ContainerStatus;

bool is_running(const ContainerStatus* s) {
  return s != nullptr && s->state == ContainerState::running;
}

// An init container has not completed if the kernel killed one of its processes.
int init_exit_code(const ContainerStatus& s) {
  return s.exit_code == 0 && s.reason == "OOMKilled" ? kKilledExitCode : s.exit_code;
}

// If any regular container exists, the init containers have already completed.
bool any_regular_exists(corev1::Pod pod, const Observed& observed) {
  for (const auto c : pod.spec().containers()) {
    const auto& name = c.name();
    if (observed.container(name) != nullptr && !observed.from_old_sandbox.contains(name))
      return true;
  }
  return false;
}

// Whether a regular container runs or is to run, other than one that a probe ends for good.
bool any_regular_left(corev1::Pod pod, const Observed& observed) {
  return std::ranges::any_of(pod.spec().containers(), [&](corev1::Container c) {
    const ContainerStatus* s = observed.container(c.name());
    if (s != nullptr && s->state == ContainerState::exited) return should_restart(pod, c, observed);
    return !observed.health_of(c.name()).failed_probe || restarts_after_failed_probe(pod, c) ||
           !c.restart_policy_rules().empty();
  });
}

std::string restart_policy_of(corev1::Pod pod, corev1::Container container) {
  const auto own = container.restart_policy();
  return own.empty() ? pod.spec().restart_policy().str() : own.str();
}

// Restart rules are described in KEP-5307.
bool rule_matches(corev1::ContainerRestartRuleOnExitCodes exit_codes, int code) {
  const bool negated =
      exit_codes.operator_() == corev1::ContainerRestartRuleOnExitCodesOperator::kNotIn;
  return exit_codes.values().contains(code) != negated;
}

// A container that is still running when its sandbox is lost counts as killed.
bool restarts_after_sandbox_loss(corev1::Pod pod, corev1::Container container,
                                 const ContainerStatus& status) {
  if (status.state == ContainerState::created) return true;
  return after_exit(pod, container, is_running(&status) ? kKilledExitCode : status.exit_code) !=
         AfterExit::no_restart;
}

// A new sandbox runs the init containers again. With restartPolicy Never that is allowed only if
// nothing but sidecars has run yet, or if a container's own policy or rules ask for a restart.
bool may_replace_sandbox(corev1::Pod pod, const Observed& observed) {
  if (pod.spec().restart_policy() != corev1::RestartPolicy::kNever) return true;
  bool any_ran = false;
  for (const auto list : {pod.spec().init_containers(), pod.spec().containers()}) {
    for (const auto c : list) {
      const ContainerStatus* s = observed.container(c.name());
      const bool sidecar = is_sidecar(c) && is_init_container(pod, c);
      if (s == nullptr || s->state == ContainerState::created || sidecar) continue;
      if (restarts_after_sandbox_loss(pod, c, *s) || observed.must_restart.contains(c.name()))
        return true;
      any_ran = any_ran || !observed.from_old_sandbox.contains(c.name());
    }
  }
  return !any_ran;
}

// Plans to kill a running container whose image changed or whose probe failed.
void plan_kill(corev1::Pod pod, corev1::Container container, const Observed& observed,
               Actions& actions) {
  const auto& name = container.name();
  const ContainerStatus* s = observed.container(name);
  const auto failed_probe = observed.health_of(name).failed_probe;
  if (!is_running(s)) return;
  if (s->config.image != container.image() && !is_starting_sidecar(pod, container, observed)) {
    actions.kill.push_back({name, s->id, Kill::Reason::image_changed});
  } else if (failed_probe == ProbeType::startup) {
    actions.kill.push_back({name, s->id, Kill::Reason::startup_probe});
  } else if (failed_probe == ProbeType::liveness) {
    actions.kill.push_back({name, s->id, Kill::Reason::liveness_probe});
  } else if (observed.must_restart.contains(name)) {
    actions.kill.push_back({name, s->id, Kill::Reason::unfinished});
  }
}

// Only the last init container that has been created holds up what follows it. Earlier sidecars
// restart independently. Returns true when the regular containers may start.
bool plan_init(corev1::Pod pod, const Observed& observed, Actions& actions) {
  const auto list = pod.spec().init_containers();
  const bool initialized_before = any_regular_exists(pod, observed);
  std::size_t reached = 0;
  for (std::size_t i = 0; i < list.size(); ++i) {
    if (initialized_before || observed.container(list[i].name()) != nullptr) reached = i;
  }
  const bool any_regular_runs = std::ranges::any_of(pod.spec().containers(), [&](auto c) {
    return is_running(observed.container(c.name())) || observed.must_restart.contains(c.name());
  });
  for (std::size_t i = 0; i < list.size(); ++i) {
    const corev1::Container c = list[i];
    if (is_sidecar(c)) plan_kill(pod, c, observed, actions);
    if (init_complete(c, observed) || (!is_sidecar(c) && (i < reached || initialized_before)))
      continue;
    if (!is_running(observed.container(c.name()))) actions.start.push_back(c.name());
    if (i >= reached && !(initialized_before && any_regular_runs)) return false;
  }
  return true;
}

}  // namespace

const ContainerStatus* Observed::container(const std::string& name) const {
  const auto it = containers.find(name);
  return it != containers.end() ? &it->second : nullptr;
}

Health Observed::health_of(const std::string& name) const {
  const auto it = health.find(name);
  return it != health.end() ? it->second : Health();
}

AfterExit after_exit(corev1::Pod pod, corev1::Container container, int exit_code) {
  for (const auto rule : container.restart_policy_rules()) {
    if (!rule_matches(rule.exit_codes(), exit_code)) continue;
    const bool all = rule.action() == corev1::ContainerRestartRuleAction::kRestartAllContainers;
    return all ? AfterExit::restart_all : AfterExit::restart;
  }
  const std::string policy = restart_policy_of(pod, container);
  if (policy == "Never") return AfterExit::no_restart;
  // An init container that succeeded is done under any policy of the pod.
  const bool runs_to_completion = !is_sidecar(container) && is_init_container(pod, container);
  if (policy != "OnFailure" && !runs_to_completion) return AfterExit::restart;
  return exit_code != 0 ? AfterExit::restart : AfterExit::no_restart;
}

bool should_restart(corev1::Pod pod, corev1::Container container, const Observed& observed) {
  const int exit_code = observed.containers.at(container.name()).exit_code;
  return observed.must_restart.contains(container.name()) ||
         after_exit(pod, container, exit_code) != AfterExit::no_restart;
}

bool restarts_after_failed_probe(corev1::Pod pod, corev1::Container container) {
  return restart_policy_of(pod, container) != "Never";
}

bool runs_in_new_sandbox(corev1::Pod pod, corev1::Container container,
                         const ContainerStatus& status) {
  if (!is_item_of(pod.spec().containers(), container)) return !is_ephemeral(pod, container);
  return restarts_after_sandbox_loss(pod, container, status);
}

bool should_restart_all(corev1::Pod pod, const Observed& observed) {
  for (const auto list : {pod.spec().containers(), pod.spec().init_containers()}) {
    for (const auto c : list) {
      if (c.restart_policy_rules().empty()) continue;
      const ContainerStatus* s = observed.container(c.name());
      if (s != nullptr && s->state == ContainerState::exited &&
          after_exit(pod, c, s->exit_code) == AfterExit::restart_all) {
        return true;
      }
    }
  }
  return false;
}

bool init_failed(corev1::Pod pod, const Observed& observed) {
  return std::ranges::any_of(pod.spec().init_containers(), [&](corev1::Container c) {
    const ContainerStatus* s = observed.container(c.name());
    return s != nullptr && s->state == ContainerState::exited && init_exit_code(*s) != 0 &&
           after_exit(pod, c, init_exit_code(*s)) == AfterExit::no_restart;
  });
}

bool init_complete(corev1::Container container, const Observed& observed) {
  if (is_sidecar(container)) return observed.health_of(container.name()).started;
  const ContainerStatus* s = observed.container(container.name());
  return s != nullptr && s->state == ContainerState::exited && init_exit_code(*s) == 0;
}

bool is_starting_sidecar(corev1::Pod pod, corev1::Container container, const Observed& observed) {
  return container.has_startup_probe() && !observed.health_of(container.name()).started &&
         is_init_container(pod, container);
}

bool initialized(corev1::Pod pod, const Observed& observed) {
  return any_regular_exists(pod, observed) ||
         std::ranges::all_of(pod.spec().init_containers(),
                             [&](corev1::Container c) { return init_complete(c, observed); });
}

Actions plan(corev1::Pod pod, const Observed& observed) {
  Actions actions;
  if (should_restart_all(pod, observed)) {
    actions.restart_all = true;
    return actions;
  }
  const bool sandbox_lost = observed.sandbox_existed && !observed.sandbox_ready;
  if (init_failed(pod, observed) || !any_regular_left(pod, observed) ||
      (sandbox_lost && !may_replace_sandbox(pod, observed))) {
    actions.finished = true;
    return actions;
  }
  if (!observed.sandbox_ready) {
    // Without its sandbox nothing of the pod runs: everything starts over.
    actions.create_sandbox = true;
    return actions;
  }
  // Ephemeral containers start without waiting, so that a stuck pod can be debugged.
  for (const auto c : pod.spec().ephemeral_containers()) {
    const ContainerStatus* s = observed.container(c.name());
    if (s == nullptr || s->state == ContainerState::created) {
      actions.start.push_back(c.name());
    }
  }
  if (!plan_init(pod, observed, actions)) return actions;
  for (const auto c : pod.spec().containers()) {
    const auto& name = c.name();
    const ContainerStatus* s = observed.container(name);
    plan_kill(pod, c, observed, actions);
    if (s == nullptr || s->state == ContainerState::created ||
        (s->state == ContainerState::exited && should_restart(pod, c, observed))) {
      actions.start.push_back(name);
    }
  }
  return actions;
}

}  // namespace skiff::kubelet
