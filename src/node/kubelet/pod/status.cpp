#include "pod/status.hpp"

#include "common/recursive_read_only.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::kubelet {
namespace {

using runtime::ContainerState;
using runtime::ContainerStatus;
using StatusList = api::ListView<corev1::ContainerStatus>;

std::string api_container_id(const ContainerStatus& s) { return s.runtime_name + "://" + s.id; }

// Turns empty strings into nulls, which remove their fields when the patch is applied.
void make_empty_fields_null(api::StructEditor patch) {
  for (api::Member& field : patch.json().mutable_members()) {
    if (field.value.is_string() && field.value.as_string().empty()) field.value = Value();
  }
}

void set_terminated(api::Editor<corev1::ContainerState> state, const ContainerStatus& s,
                    const StatusInput& in) {
  const auto message = in.termination_messages.find(s.id);
  const bool has_message = message != in.termination_messages.end() && !message->second.empty();
  make_empty_fields_null(
      state.terminated()
          .set_exit_code(s.exit_code)
          .set_signal(api::omit_empty(s.signal))
          .set_reason(s.reason.empty() ? (s.exit_code == 0 ? "Completed" : "Error") : s.reason)
          .set_message(api::omit_empty(has_message ? message->second : s.message))
          .set_started_at(s.started_at ? format_time(*s.started_at) : "")
          .set_finished_at(s.finished_at ? format_time(*s.finished_at) : "")
          .set_container_id(api_container_id(s)));
}

// `s` is null if the container has not been created.
void set_state(api::Editor<corev1::ContainerState> state, corev1::Pod pod,
               corev1::Container container, const ContainerStatus* s, const StatusInput& in) {
  if (s != nullptr && s->state == ContainerState::running) {
    const auto running = state.running();
    if (s->started_at) running.set_started_at(format_time(*s->started_at));
    return;
  }
  const auto waiting = in.waiting.find(container.name());
  if (s != nullptr && s->state == ContainerState::exited) {
    // Before a restart, the state is waiting and the termination moves to lastState. The API lets
    // no container leave the terminated state unless its exit code calls for a restart.
    const bool pending =
        waiting != in.waiting.end() || in.observed.must_restart.contains(container.name());
    const bool awaits_restart = !in.ended && pending && !is_ephemeral(pod, container.name()) &&
                                should_restart(pod, container, in.observed);
    if (!awaits_restart) return set_terminated(state, *s, in);
  }
  if (waiting != in.waiting.end()) {
    state.waiting()
        .set_reason(waiting->second.reason)
        .set_message(api::omit_empty(waiting->second.message));
    return;
  }
  const bool initializing = !pod.spec().init_containers().empty() && s == nullptr;
  state.waiting().set_reason(initializing ? "PodInitializing" : "ContainerCreating");
}

void set_volume_mounts(api::Editor<corev1::ContainerStatus> out, corev1::Container container) {
  using Mode = corev1::RecursiveReadOnlyMode;
  for (const auto m : container.volume_mounts()) {
    const auto mount = out.volume_mounts().add().set_name(m.name()).set_mount_path(m.mount_path());
    if (!m.read_only()) continue;
    const bool recursive = is_recursively_read_only(m);
    mount.set_read_only(true).set_recursive_read_only(recursive ? Mode::kEnabled : Mode::kDisabled);
  }
}

// The allocated resources and, while the container runs, the actuated ones (KEP-1287).
void set_resources(api::Editor<corev1::ContainerStatus> out, corev1::Container container,
                   bool running, const StatusInput& in) {
  const auto allocated = container.resources();
  if (!allocated.requests().empty()) out.set_allocated_resources(allocated.requests());
  const auto actuated = in.actuated.containers.find(container.name());
  const auto reported =
      running && actuated != in.actuated.containers.end() ? *actuated->second : allocated;
  out.set_resources(reported.is_set() ? Requirements(reported) : Requirements());
}

void set_user(api::Editor<corev1::ContainerStatus> out, const ContainerStatus& s) {
  const auto groups = out.user().linux().set_uid(s.user).set_gid(s.group).supplemental_groups();
  for (const std::int64_t group : s.groups) groups.add(group);
  if (s.groups.empty()) groups.add(s.group);
}

void set_container_status(api::Editor<corev1::ContainerStatus> out, corev1::Pod pod,
                          corev1::Container container, const StatusInput& in) {
  const std::string& name = container.name();
  const bool runs_once = is_init_container(pod, name) && !is_sidecar(container);
  const ContainerStatus* s = in.observed.container(name);
  const ContainerStatus* previous = in.previous.contains(name) ? &in.previous.at(name) : nullptr;
  // It has completed, and someone has removed it from the runtime.
  if (runs_once && s == nullptr && initialized(pod, in.observed)) std::swap(s, previous);
  const Health* health = in.observed.health_of(name);
  const bool running = s != nullptr && s->state == ContainerState::running;
  const bool exited = s != nullptr && s->state == ContainerState::exited;

  out.set_name(name);
  set_state(out.state(), pod, container, s, in);
  const bool awaits_restart = exited && out.view().state().waiting().is_set();
  const auto last_state = out.last_state();
  if (awaits_restart) {
    set_terminated(last_state, *s, in);
  } else if (previous != nullptr) {
    set_terminated(last_state, *previous, in);
  }
  const bool ready =
      runs_once ? exited && s->exit_code == 0 : running && health != nullptr && health->ready;
  const bool ephemeral = is_ephemeral(pod, name);  // never probed
  const auto restarts = in.restarts.find(name);
  out.set_ready(!ephemeral && ready)
      .set_restart_count(restarts != in.restarts.end() ? restarts->second : 0)
      .set_image(container.image())
      .set_image_id(s != nullptr ? s->config.image_id : "");
  if (s != nullptr && !s->config.image_digest.empty()) out.set_image_id(s->config.image_digest);
  if (s != nullptr) out.set_container_id(api_container_id(*s));
  if (!ephemeral) out.set_started(running && (health == nullptr || health->started));
  if (running && s->user_known) set_user(out, *s);
  set_resources(out, container, running, in);
  if (const auto devices = in.device_health.find(name);
      devices != in.device_health.end() && api::feature_enabled("ResourceHealthStatus")) {
    out.set_allocated_resources_status(devices->second);
  }
  set_volume_mounts(out, container);
}

api::Document<StatusList> container_statuses(corev1::Pod pod,
                                             api::ListView<corev1::Container> containers,
                                             const StatusInput& in) {
  Value out = Value::array();
  for (const auto container : containers) {
    set_container_status(api::edit<corev1::ContainerStatus>(out.push_back(Value())), pod, container,
                         in);
  }
  return api::Document<StatusList>(std::move(out));
}

// For a pod whose regular containers have all exited.
bool any_will_restart(corev1::Pod pod, const StatusInput& in) {
  for (const auto c : pod.spec().containers()) {
    const ContainerStatus* s = in.observed.container(c.name());
    // A container known only from a previous run is about to restart.
    if (s == nullptr || should_restart(pod, c, in.observed)) return true;
  }
  return false;
}

// Upstream's rule (pod lifecycle, "pod phase").
std::string phase_of(corev1::Pod pod, const StatusInput& in, StatusList regular, bool init_done) {
  if (in.failure || init_failed(pod, in.observed)) return "Failed";
  if (!init_done) return in.ended ? "Failed" : "Pending";
  std::size_t running = 0, waiting = 0, ended = 0, succeeded = 0;
  for (const auto status : regular) {
    const auto terminated = status.state().terminated();
    if (status.state().running().is_set()) {
      ++running;
    } else if (terminated.is_set()) {
      ++ended;
      if (terminated.exit_code() == 0 && !in.observed.must_restart.contains(status.name()))
        ++succeeded;
    } else if (status.last_state().terminated().is_set()) {
      ++ended;
    } else {
      ++waiting;
    }
  }
  if (in.ended) return running + waiting == 0 && ended == succeeded ? "Succeeded" : "Failed";
  if (waiting > 0) return "Pending";
  if (running > 0) return "Running";
  if (any_will_restart(pod, in)) return "Running";
  return ended == succeeded ? "Succeeded" : "Failed";
}

// Adds conditions to a status patch.
class ConditionPatch {
 public:
  ConditionPatch(api::Editor<corev1::PodStatus> patch, corev1::Pod pod, WallTime now)
      : list_(patch.conditions()), pod_(pod), now_(format_time(now)) {}

  void set(const char* type, bool value, const std::string& reason = "",
           const std::string& message = "") {
    const char* status = value ? "True" : "False";
    const Value& before = api::find_condition(pod_.status(), type).json();
    const auto condition = list_.add()
                               .set_type(type)
                               .set_status(status)
                               .set_observed_generation(pod_.generation())
                               .set_last_probe_time("")
                               .set_last_transition_time(api::transition_time(before, status, now_))
                               .set_reason(api::omit_empty(reason))
                               .set_message(api::omit_empty(message));
    make_empty_fields_null(condition);
    // Conditions are merged by type, so stale fields must be cleared explicitly.
    for (const auto& [field, old_value] : before.members()) {
      if (!condition.json().has(field)) condition.json().set(field, Value());
    }
  }
  // For a condition that is absent rather than False.
  void set_or_remove(const char* type, bool value, const std::string& reason,
                     const std::string& message) {
    if (value) return set(type, true, reason, message);
    if (api::find_condition(pod_.status(), type).is_set()) {
      list_.add().set_type(type).json().set("$patch", "delete");
    }
  }

 private:
  api::ListEditor<corev1::PodCondition> list_;
  corev1::Pod pod_;
  std::string now_;
};

std::string bracketed(const std::vector<std::string>& names) {
  std::string out = "[";
  for (const std::string& n : names) out += (out.size() > 1 ? " " : "") + n;
  return out + "]";
}

std::vector<std::string> unready(StatusList statuses) {
  std::vector<std::string> names;
  for (const auto s : statuses) {
    if (!s.ready()) names.push_back(s.name());
  }
  return names;
}

void set_conditions(api::Editor<corev1::PodStatus> status, corev1::Pod pod, const StatusInput& in,
                    bool init_done, StatusList init, StatusList regular) {
  ConditionPatch conditions(status, pod, in.now);
  const bool terminal = api::is_terminal_phase(status.view().phase());
  const bool succeeded = status.view().phase() == "Succeeded";
  conditions.set("PodReadyToStartContainers", in.observed.sandbox_ready && !terminal);
  if (init_done || succeeded) {
    conditions.set("Initialized", true, succeeded ? "PodCompleted" : "");
  } else {
    conditions.set("Initialized", false, "ContainersNotInitialized",
                   "containers with incomplete status: " + bracketed(unready(init)));
  }
  std::vector<std::string> not_ready = unready(regular);
  for (const auto c : pod.spec().init_containers()) {
    if (is_sidecar(c) && !find_named(init, c.name()).ready()) not_ready.push_back(c.name());
  }
  std::string reason;
  std::string message;
  if (terminal) {
    reason = succeeded ? "PodCompleted" : "PodFailed";
  } else if (!not_ready.empty()) {
    reason = "ContainersNotReady";
    message = "containers with unready status: " + bracketed(not_ready);
  }
  const bool containers_ready = reason.empty();
  std::string gate_message;
  for (const auto gate : pod.spec().readiness_gates()) {
    const std::string& type = gate.condition_type();
    if (containers_ready && !api::is_condition_true(pod, type)) {
      gate_message = "the status of pod readiness gate \"" + type + "\" is not \"True\", but False";
    }
  }
  if (gate_message.empty()) {
    conditions.set("Ready", containers_ready, reason, message);
  } else {
    conditions.set("Ready", false, "ReadinessGatesNotReady", gate_message);
  }
  conditions.set("ContainersReady", containers_ready, reason, message);
  conditions.set("PodScheduled", true);
  if (in.failure && in.failure->disrupted) {
    conditions.set("DisruptionTarget", true, "TerminationByKubelet", in.failure->message);
  }
  const ResizeStatus& resize = in.resize;
  conditions.set_or_remove("PodResizePending", !terminal && !resize.pending_reason.empty(),
                           resize.pending_reason, resize.pending_message);
  conditions.set_or_remove("PodResizeInProgress", !terminal && resize.in_progress,
                           resize.error.empty() ? "" : "Error", resize.error);
}

void set_addresses(api::Editor<corev1::PodStatus> status, corev1::Pod pod, const StatusInput& in) {
  const auto add = [](auto list, const std::string& first, const std::string& second) {
    list.add().set_ip(first);
    if (!second.empty()) list.add().set_ip(second);
  };
  if (!in.host_ip.empty()) {
    add(status.set_host_ip(in.host_ip).host_ips(), in.host_ip, in.second_host_ip);
  }
  const bool uses_host_ip = pod.spec().host_network() && in.observed.sandbox_existed;
  const std::string& ip = uses_host_ip ? in.host_ip : in.pod_ip;
  if (!ip.empty()) {
    add(status.set_pod_ip(ip).pod_ips(), ip, uses_host_ip ? in.second_host_ip : in.second_pod_ip);
  } else if (!in.ended && !pod.spec().host_network() && !pod.status().pod_ip().empty()) {
    // Its sandbox is gone. The address is not given to another pod while the status shows it.
    status.set_pod_ip("").pod_ips().reset();
  }
}

}  // namespace

std::vector<ContainerStatus> reported_instances(corev1::ContainerStatus reported, WallTime now) {
  std::vector<ContainerStatus> out;
  std::int64_t attempt = reported.restart_count();
  const auto add = [&](corev1::ContainerStateTerminated state) {
    if (!state.is_set() || attempt < 0) return;
    const std::string& id =
        state.container_id().empty() ? reported.container_id() : state.container_id();
    ContainerStatus& s = out.emplace_back();
    s.id = runtime_container_id(id);
    if (s.id != id) s.runtime_name = id.substr(0, id.find(':'));
    s.config.name = reported.name();
    s.config.attempt = static_cast<std::uint32_t>(attempt--);
    s.config.image = reported.image();
    s.config.image_id = reported.image_id();  // or a digest, which resolves to the same image
    s.state = ContainerState::exited;
    s.exit_code = static_cast<int>(state.exit_code());
    s.signal = static_cast<int>(state.signal());
    s.reason = state.reason().empty() ? "ContainerStatusUnknown" : state.reason();
    s.message = state.message();
    if (const auto started = parse_clamped_time(state.started_at())) s.started_at = *started;
    const auto finished = parse_clamped_time(state.finished_at());
    s.finished_at = finished ? *finished : now;
  };
  if (const auto running = reported.state().running(); running.is_set()) {
    api::Document<corev1::ContainerStateTerminated> killed;
    add(killed.edit().set_exit_code(kKilledExitCode).set_started_at(running.started_at()).view());
  }
  add(reported.state().terminated());
  add(reported.last_state().terminated());
  return out;
}

std::optional<StatusPatch> final_status_after_reboot(corev1::Pod pod, WallTime now) {
  StatusInput in;
  in.now = now;
  in.ended = true;
  in.observed.sandbox_existed = true;
  for (const auto list : container_status_lists(pod.status())) {
    for (const auto reported : list) {
      const std::string& name = reported.name();
      in.restarts[name] = static_cast<int>(reported.restart_count());
      const std::vector<ContainerStatus> instances = reported_instances(reported, now);
      if (instances.empty() || reported.state().waiting().is_set()) continue;
      in.observed.containers[name] = instances.front();
      if (instances.size() > 1) in.previous[name] = instances[1];
    }
  }
  if (!plan(pod, in.observed).finished) return std::nullopt;
  return make_status(pod, in);
}

StatusPatch make_status(corev1::Pod pod, const StatusInput& in) {
  const auto spec = pod.spec();
  const bool init_done = initialized(pod, in.observed);
  auto init = container_statuses(pod, spec.init_containers(), in);
  auto regular = container_statuses(pod, spec.containers(), in);
  auto ephemeral = container_statuses(pod, api::ephemeral_containers(spec), in);

  StatusPatch patch;
  const auto status = patch.edit();
  status.set_observed_generation(pod.generation())
      .set_phase(phase_of(pod, in, *regular, init_done));
  set_conditions(status, pod, in, init_done, *init, *regular);
  if (in.failure) status.set_reason(in.failure->reason).set_message(in.failure->message);
  set_addresses(status, pod, in);
  status.set_start_time(pod.status().has_start_time() ? pod.status().start_time()
                                                      : format_time(in.now));
  // A rejected pod never had containers.
  if (in.failure && !in.observed.sandbox_existed) return patch;
  if (!init->empty()) status.set_init_container_statuses(std::move(init));
  status.set_container_statuses(std::move(regular));
  if (!ephemeral->empty()) status.set_ephemeral_container_statuses(std::move(ephemeral));
  if (!api::feature_enabled("InPlacePodLevelResourcesVerticalScaling")) return patch;
  for (const auto& [name, amount] : api::pod_requests(pod.json(), {.use_status = false})) {
    status.allocated_resources().set(name, Value(amount.to_string()));
  }
  if (spec.resources().is_set()) {
    status.set_resources(in.actuated.pod ? **in.actuated.pod : spec.resources());
  }
  return patch;
}

}  // namespace skiff::kubelet
