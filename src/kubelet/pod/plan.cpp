#include "pod/plan.hpp"

#include <algorithm>

namespace skiff::kubelet {
namespace {

using runtime::ContainerState;
using runtime::ContainerStatus;

const ContainerStatus* latest(const Observed& observed, const std::string& name) {
  const auto it = observed.containers.find(name);
  return it != observed.containers.end() ? &it->second : nullptr;
}

const Health* health_of(const Observed& observed, const std::string& name) {
  const auto it = observed.health.find(name);
  return it != observed.health.end() ? &it->second : nullptr;
}

bool is_running(const ContainerStatus* s) {
  return s != nullptr && s->state == ContainerState::running;
}

bool exited_successfully(const ContainerStatus* s) {
  return s != nullptr && s->state == ContainerState::exited && s->exit_code == 0;
}

// If any regular container exists, the init containers have already completed.
bool any_main_exists(const Value& pod, const Observed& observed) {
  for (const Value& c : pod["spec"]["containers"].items()) {
    const std::string& name = c["name"].as_string();
    if (latest(observed, name) != nullptr && !observed.from_old_sandbox.contains(name)) return true;
  }
  return false;
}

// Main containers that run now or are still to run.
bool any_main_left(const Value& pod, const Observed& observed) {
  for (const Value& c : pod["spec"]["containers"].items()) {
    const ContainerStatus* s = latest(observed, c["name"].as_string());
    if (s == nullptr || s->state != ContainerState::exited || should_restart(pod, c, *s))
      return true;
  }
  return false;
}

// Whether a restart rule's exitCodes fit (KEP-5307).
bool rule_matches(const Value& exit_codes, int code) {
  const auto values = exit_codes["values"].items();
  const bool listed = std::find(values.begin(), values.end(), Value(code)) != values.end();
  return listed == (exit_codes["operator"].as_string() != "NotIn");
}

// A container ended in a way that makes the whole pod start over.
bool should_restart_all(const Value& pod, const Observed& observed) {
  for (const char* list : {"containers", "initContainers"}) {
    for (const Value& c : pod["spec"][list].items()) {
      if (c["restartPolicyRules"].empty()) continue;
      const ContainerStatus* s = latest(observed, c["name"].as_string());
      if (s != nullptr && s->state == ContainerState::exited &&
          after_exit(pod, c, s->exit_code) == AfterExit::restart_all) {
        return true;
      }
    }
  }
  return false;
}

// A container that is still running when its sandbox is lost counts as killed.
bool restarts_after_sandbox_loss(const Value& pod, const Value& container,
                                 const ContainerStatus& status) {
  constexpr int kKilled = 137;
  if (status.state == ContainerState::created) return true;
  return after_exit(pod, container, is_running(&status) ? kKilled : status.exit_code) !=
         AfterExit::stay;
}

// A new sandbox runs the init containers again. With restartPolicy Never that is allowed only if
// nothing but sidecars has run yet, or if a container's own policy or rules ask for a restart.
bool may_replace_sandbox(const Value& pod, const Observed& observed) {
  if (restart_policy_of(pod) != RestartPolicy::never) return true;
  bool any_ran = false;
  for (const std::string_view list : {"initContainers", "containers"}) {
    for (const Value& c : pod["spec"][list].items()) {
      const ContainerStatus* s = latest(observed, c["name"].as_string());
      const bool sidecar = list == "initContainers" && is_sidecar(c);
      if (s == nullptr || s->state == ContainerState::created || sidecar) continue;
      if (restarts_after_sandbox_loss(pod, c, *s)) return true;
      any_ran = any_ran || !observed.from_old_sandbox.contains(c["name"].as_string());
    }
  }
  return !any_ran;
}

void check_running(const Value& container, const Observed& observed, Actions& actions) {
  const std::string& name = container["name"].as_string();
  const ContainerStatus* s = latest(observed, name);
  const Health* health = health_of(observed, name);
  if (!is_running(s)) return;
  if (s->config.image != container["image"].as_string()) {
    actions.kill.push_back({name, s->id, Kill::Reason::image_changed});
  } else if (health != nullptr && health->failed_probe == ProbeType::startup) {
    actions.kill.push_back({name, s->id, Kill::Reason::startup_probe});
  } else if (health != nullptr && health->failed_probe == ProbeType::liveness) {
    actions.kill.push_back({name, s->id, Kill::Reason::liveness_probe});
  }
}

// Works through the init containers in order; true when the main containers may start.
bool plan_init(const Value& pod, const Observed& observed, Actions& actions) {
  const bool initialized_before = any_main_exists(pod, observed);
  for (const Value& c : pod["spec"]["initContainers"].items()) {
    const std::string& name = c["name"].as_string();
    const ContainerStatus* s = latest(observed, name);
    if (is_sidecar(c)) {
      check_running(c, observed, actions);
      if (!is_running(s)) {
        actions.start.push_back(name);
        if (!initialized_before) return false;
        continue;
      }
      const Health* health = health_of(observed, name);
      if (!initialized_before && (health == nullptr || !health->started)) return false;
      continue;
    }
    if (initialized_before || exited_successfully(s)) continue;
    if (is_running(s)) {
      check_running(c, observed, actions);
      return false;
    }
    actions.start.push_back(name);
    return false;
  }
  return true;
}

}  // namespace

AfterExit after_exit(const Value& pod, const Value& container, int exit_code) {
  for (const Value& rule : container["restartPolicyRules"].items()) {
    if (!rule_matches(rule["exitCodes"], exit_code)) continue;
    const bool all = rule["action"].as_string() == "RestartAllContainers";
    return all ? AfterExit::restart_all : AfterExit::restart;
  }
  const std::string& own = container["restartPolicy"].as_string();
  const std::string& policy = own.empty() ? pod["spec"]["restartPolicy"].as_string() : own;
  if (policy == "Never") return AfterExit::stay;
  // An init container that succeeded is done under any policy of the pod.
  const bool done_once = own != "Always" && find_named(pod["spec"]["initContainers"],
                                                       container["name"].as_string()) != nullptr;
  if (policy != "OnFailure" && !done_once) return AfterExit::restart;
  return exit_code != 0 ? AfterExit::restart : AfterExit::stay;
}

bool should_restart(const Value& pod, const Value& container, const ContainerStatus& status) {
  return after_exit(pod, container, status.exit_code) != AfterExit::stay;
}

bool runs_in_new_sandbox(const Value& pod, const std::string& name, const ContainerStatus& status) {
  const Value* container = find_named(pod["spec"]["containers"], name);
  if (container == nullptr) return !is_ephemeral(pod, name);
  return restarts_after_sandbox_loss(pod, *container, status);
}

bool init_failed(const Value& pod, const Observed& observed) {
  return std::ranges::any_of(pod["spec"]["initContainers"].items(), [&](const Value& c) {
    const ContainerStatus* s = latest(observed, c["name"].as_string());
    return s != nullptr && s->state == ContainerState::exited && s->exit_code != 0 &&
           !should_restart(pod, c, *s);
  });
}

bool initialized(const Value& pod, const Observed& observed) {
  if (any_main_exists(pod, observed)) return true;
  for (const Value& c : pod["spec"]["initContainers"].items()) {
    const std::string& name = c["name"].as_string();
    const ContainerStatus* s = latest(observed, name);
    if (is_sidecar(c)) {
      const Health* health = health_of(observed, name);
      if (!is_running(s) || health == nullptr || !health->started) return false;
    } else if (!exited_successfully(s)) {
      return false;
    }
  }
  return true;
}

Actions plan(const Value& pod, const Observed& observed) {
  Actions actions;
  if (should_restart_all(pod, observed)) {
    actions.restart_all = true;
    return actions;
  }
  const bool sandbox_lost = observed.sandbox_existed && !observed.sandbox_ready;
  if (init_failed(pod, observed) || !any_main_left(pod, observed) ||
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
  for (const Value& c : pod["spec"]["ephemeralContainers"].items()) {
    const ContainerStatus* s = latest(observed, c["name"].as_string());
    if (s == nullptr || s->state == ContainerState::created) {
      actions.start.push_back(c["name"].as_string());
    }
  }
  const bool mains_may_start = plan_init(pod, observed, actions);
  if (!mains_may_start) return actions;
  for (const Value& c : pod["spec"]["containers"].items()) {
    const std::string& name = c["name"].as_string();
    const ContainerStatus* s = latest(observed, name);
    check_running(c, observed, actions);
    if (s == nullptr || s->state == ContainerState::created ||
        (s->state == ContainerState::exited && should_restart(pod, c, *s))) {
      actions.start.push_back(name);
    }
  }
  return actions;
}

}  // namespace skiff::kubelet
