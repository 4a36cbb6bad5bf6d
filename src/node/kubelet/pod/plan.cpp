#include "pod/plan.hpp"

#include <algorithm>

namespace skiff::kubelet {
namespace {

using runtime::ContainerState;
using runtime::ContainerStatus;

bool is_running(const ContainerStatus* s) {
  return s != nullptr && s->state == ContainerState::running;
}

bool exited_successfully(const ContainerStatus* s) {
  return s != nullptr && s->state == ContainerState::exited && s->exit_code == 0;
}

// If any regular container exists, the init containers have already completed.
bool any_regular_exists(corev1::Pod pod, const Observed& observed) {
  for (const auto c : pod.spec().containers()) {
    const std::string& name = c.name();
    if (observed.container(name) != nullptr && !observed.from_old_sandbox.contains(name))
      return true;
  }
  return false;
}

// Whether a regular container runs now or is still to run.
bool any_regular_left(corev1::Pod pod, const Observed& observed) {
  for (const auto c : pod.spec().containers()) {
    const ContainerStatus* s = observed.container(c.name());
    if (s == nullptr || s->state != ContainerState::exited || should_restart(pod, c, observed))
      return true;
  }
  return false;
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

// A container ended in a way that makes the whole pod start over.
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
      const bool sidecar = is_sidecar(c) && is_init_container(pod, c.name());
      if (s == nullptr || s->state == ContainerState::created || sidecar) continue;
      if (restarts_after_sandbox_loss(pod, c, *s) || observed.must_restart.contains(c.name()))
        return true;
      any_ran = any_ran || !observed.from_old_sandbox.contains(c.name());
    }
  }
  return !any_ran;
}

// Plans to kill a running container whose image changed or whose probe failed.
void plan_kill(corev1::Container container, const Observed& observed, Actions& actions) {
  const std::string& name = container.name();
  const ContainerStatus* s = observed.container(name);
  const Health* health = observed.health_of(name);
  if (!is_running(s)) return;
  if (s->config.image != container.image()) {
    actions.kill.push_back({name, s->id, Kill::Reason::image_changed});
  } else if (health != nullptr && health->failed_probe == ProbeType::startup) {
    actions.kill.push_back({name, s->id, Kill::Reason::startup_probe});
  } else if (health != nullptr && health->failed_probe == ProbeType::liveness) {
    actions.kill.push_back({name, s->id, Kill::Reason::liveness_probe});
  } else if (observed.must_restart.contains(name)) {
    actions.kill.push_back({name, s->id, Kill::Reason::unfinished});
  }
}

// Works through the init containers in order; true when the regular containers may start.
bool plan_init(corev1::Pod pod, const Observed& observed, Actions& actions) {
  const bool initialized_before = any_regular_exists(pod, observed);
  for (const auto c : pod.spec().init_containers()) {
    const std::string& name = c.name();
    const ContainerStatus* s = observed.container(name);
    if (is_sidecar(c)) {
      plan_kill(c, observed, actions);
      if (!is_running(s)) {
        actions.start.push_back(name);
        if (!initialized_before) return false;
        continue;
      }
      const Health* health = observed.health_of(name);
      if (!initialized_before && (health == nullptr || !health->started)) return false;
      continue;
    }
    if (initialized_before || exited_successfully(s)) continue;
    if (!is_running(s)) actions.start.push_back(name);
    return false;
  }
  return true;
}

}  // namespace

const ContainerStatus* Observed::container(const std::string& name) const {
  const auto it = containers.find(name);
  return it != containers.end() ? &it->second : nullptr;
}

const Health* Observed::health_of(const std::string& name) const {
  const auto it = health.find(name);
  return it != health.end() ? &it->second : nullptr;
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
  const bool runs_to_completion =
      !is_sidecar(container) && is_init_container(pod, container.name());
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

bool runs_in_new_sandbox(corev1::Pod pod, const std::string& name, const ContainerStatus& status) {
  const auto container = find_named(pod.spec().containers(), name);
  if (!container.is_set()) return !is_ephemeral(pod, name);
  return restarts_after_sandbox_loss(pod, container, status);
}

bool init_failed(corev1::Pod pod, const Observed& observed) {
  return std::ranges::any_of(pod.spec().init_containers(), [&](corev1::Container c) {
    const ContainerStatus* s = observed.container(c.name());
    return s != nullptr && s->state == ContainerState::exited && s->exit_code != 0 &&
           !should_restart(pod, c, observed);
  });
}

bool initialized(corev1::Pod pod, const Observed& observed) {
  if (any_regular_exists(pod, observed)) return true;
  for (const auto c : pod.spec().init_containers()) {
    const std::string& name = c.name();
    const ContainerStatus* s = observed.container(name);
    if (is_sidecar(c)) {
      const Health* health = observed.health_of(name);
      if (!is_running(s) || health == nullptr || !health->started) return false;
    } else if (!exited_successfully(s)) {
      return false;
    }
  }
  return true;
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
    const std::string& name = c.name();
    const ContainerStatus* s = observed.container(name);
    plan_kill(c, observed, actions);
    if (s == nullptr || s->state == ContainerState::created ||
        (s->state == ContainerState::exited && should_restart(pod, c, observed))) {
      actions.start.push_back(name);
    }
  }
  return actions;
}

}  // namespace skiff::kubelet
