#include "pod/status.hpp"

#include "skiff/api/editors/core.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/text.hpp"
#include "spec/container_config.hpp"

namespace skiff::kubelet {
namespace {

using runtime::ContainerState;
using runtime::ContainerStatus;

constexpr const char* kStatusUnknown = "ContainerStatusUnknown";

std::string api_container_id(const ContainerStatus& s) { return s.runtime_name + "://" + s.id; }

// Turns empty strings into nulls, which remove their fields when the patch is applied.
void make_empty_fields_null(api::StructEditor patch) {
  for (api::Member& field : patch.json().mutable_members()) {
    if (field.value.is_string() && field.value.as_string().empty()) field.value = Value();
  }
}

// The runtime's message and the container's own, within the container's share of 12 KiB.
std::string termination_message(corev1::Pod pod, const ContainerStatus& s, const StatusInput& in) {
  const auto own = in.termination_messages.find(s.id);
  std::string text = own != in.termination_messages.end() ? own->second : "";
  // After a restart, either can come from an earlier status and so contain the other.
  if (s.message.ends_with(text)) text = s.message;
  if (!text.starts_with(s.message)) text = fmt::format("{}: {}", s.message, text);
  std::size_t containers = 0;
  for (const auto list : api::container_lists(pod.spec())) containers += list.size();
  std::size_t end = std::min(text.size(), 12 * 1024 / containers);
  while (end > 0 && (text[end] & 0xC0) == 0x80) --end;  // not within a UTF-8 sequence
  return text.substr(0, end);
}

void set_terminated(api::Editor<corev1::ContainerState> state, corev1::Pod pod,
                    const ContainerStatus& s, const StatusInput& in) {
  // As upstream, a container that failed to start has the start time zero.
  const auto started_at = s.reason == "StartError" ? WallTime() : s.started_at;
  make_empty_fields_null(
      state.terminated()
          .set_exit_code(s.exit_code)
          .set_reason(s.reason.empty() ? (s.exit_code == 0 ? "Completed" : "Error") : s.reason)
          .set_message(api::omit_empty(termination_message(pod, s, in)))
          .set_started_at(started_at ? format_time(*started_at) : "")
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
    const bool final = pod.deleting() || (in.ended && !in.failure) ||
                       (s->exit_code == 0 && is_init_container(pod, container));
    const bool awaits_restart = !final && pending && !is_ephemeral(pod, container) &&
                                should_restart(pod, container, in.observed);
    if (!awaits_restart) return set_terminated(state, pod, *s, in);
  }
  if (waiting != in.waiting.end() && !pod.deleting()) {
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

// What a container's cgroup has from pod-level limits. As upstream, it is added only to the lists
// that the container has, and not if it is the least that the kernel allows.
void add_inherited(Requirements& out, const runtime::Resources& cgroup) {
  const auto lacks = [](api::MapView<Value> amounts, const char* name) {
    const auto own = api::read_quantity(amounts[name]);
    return !amounts.empty() && (!own || own->zero());
  };
  const auto cpu = [](std::int64_t milli) {
    return Value(api::Quantity::milli(milli).to_string());
  };
  const std::int64_t limit =
      cgroup.cpu_quota_us * 1000 / std::max<std::int64_t>(1, cgroup.cpu_period_us);
  const auto request = static_cast<std::int64_t>((cgroup.cpu_shares * 1000 + 1023) / 1024);
  if (lacks(out->limits(), "cpu") && limit > 10) out.edit().limits().set("cpu", cpu(limit));
  if (lacks(out->limits(), "memory") && cgroup.memory_limit_bytes > 0) {
    const auto bytes =
        api::Quantity::of(cgroup.memory_limit_bytes, api::Quantity::Format::binary_si);
    out.edit().limits().set("memory", Value(bytes.to_string()));
  }
  if (lacks(out->requests(), "cpu") && request > 2) out.edit().requests().set("cpu", cpu(request));
}

// The allocated resources and, while the container runs, the actuated ones (KEP-1287).
void set_resources(api::Editor<corev1::ContainerStatus> out, corev1::Container container,
                   const ContainerStatus& s, const StatusInput& in) {
  const bool running = s.state == ContainerState::running;
  const auto allocated = container.resources();
  if (!allocated.requests().empty()) out.set_allocated_resources(allocated.requests());
  const auto actuated = in.actuated.containers.find(container.name());
  const auto own =
      running && actuated != in.actuated.containers.end() ? *actuated->second : allocated;
  Requirements reported = own.is_set() ? Requirements(own) : Requirements();
  if (running) add_inherited(reported, s.config.resources);
  out.set_resources(std::move(reported));
}

void set_user(api::Editor<corev1::ContainerStatus> out, const ContainerStatus& s) {
  const auto groups = out.user().linux().set_uid(s.user).set_gid(s.group).supplemental_groups();
  for (const std::int64_t group : s.groups) groups.add(group);
  if (s.groups.empty()) groups.add(s.group);
}

void set_container_status(api::Editor<corev1::ContainerStatus> out, corev1::Pod pod,
                          corev1::Container container, const StatusInput& in, bool init_done) {
  const auto& name = container.name();
  const bool runs_once = is_init_container(pod, container) && !is_sidecar(container);
  const ContainerStatus* s = in.observed.container(name);
  const ContainerStatus* previous = in.previous.contains(name) ? &in.previous.at(name) : nullptr;
  // It has completed, and someone has removed it from the runtime.
  if (runs_once && s == nullptr && init_done) std::swap(s, previous);
  const Health health = in.observed.health_of(name);
  const bool exited = s != nullptr && s->state == ContainerState::exited;

  out.set_name(name);
  set_state(out.state(), pod, container, s, in);
  const bool awaits_restart = exited && out.view().state().waiting().is_set();
  const auto last_state = out.last_state();
  if (awaits_restart) {
    set_terminated(last_state, pod, *s, in);
  } else if (previous != nullptr) {
    set_terminated(last_state, pod, *previous, in);
  }
  const bool ready = runs_once ? exited && s->exit_code == 0 : health.ready;
  const bool ephemeral = is_ephemeral(pod, container);  // never probed
  const auto restarts = in.restarts.find(name);
  out.set_ready(!ephemeral && ready)
      .set_restart_count(restarts != in.restarts.end() ? restarts->second : 0)
      .set_image(container.image())
      .set_image_id("");
  if (const ContainerStatus* newest = s != nullptr ? s : previous) {
    const runtime::ContainerConfig& config = newest->config;
    out.set_image(qualified_image(config.image, in.default_registry))
        .set_image_id(config.image_digest.empty() ? config.image_id : config.image_digest)
        .set_container_id(api_container_id(*newest));
    if (newest->user_known) set_user(out, *newest);
    set_resources(out, container, *newest, in);
  }
  if (!ephemeral) out.set_started(health.started);
  if (const auto devices = in.device_health.find(name);
      devices != in.device_health.end() && api::feature_enabled("ResourceHealthStatus")) {
    out.set_allocated_resources_status(devices->second);
  }
  set_volume_mounts(out, container);
}

std::vector<corev1::Container> sorted_by_name(api::ListView<corev1::Container> containers) {
  std::vector<corev1::Container> out;
  for (const auto container : containers) out.push_back(container);
  std::ranges::sort(out, [](auto a, auto b) { return a.name() < b.name(); });
  return out;
}

bool has_run(corev1::ContainerStatus status) {
  return !status.state().has_waiting() || status.last_state().has_terminated();
}

// In a pod that has ended, the containers whose turn had come do not stay waiting.
void end_waiting_containers(api::Editor<corev1::PodStatus> status, bool init_done) {
  const auto end = [](api::Editor<corev1::ContainerStatus> container) {
    if (!container.view().state().has_waiting()) return;
    container.state().clear_waiting();
    container.state()
        .terminated()
        .set_exit_code(kKilledExitCode)
        .set_reason(kStatusUnknown)
        .set_message("The container could not be located when the pod was terminated");
  };
  if (init_done || std::ranges::any_of(status.view().container_statuses(), has_run)) {
    for (const auto container : status.container_statuses().items()) end(container);
  }
  auto init = status.init_container_statuses().items();
  while (init.size() > 1 && !has_run(init.back().view())) init.pop_back();
  for (const auto container : init) end(container);
}

// Upstream's rule (pod lifecycle, "pod phase"). `status` has the containers' statuses.
std::string phase_of(corev1::Pod pod, const StatusInput& in, corev1::PodStatus status) {
  if (api::is_pod_terminal(pod)) return pod.status().phase();
  const Observed& observed = in.observed;
  const bool restarts_all = !in.ended && should_restart_all(pod, observed);
  if (in.failure || (init_failed(pod, observed) && !restarts_all)) return "Failed";
  bool succeeded = true, continues = restarts_all;
  for (const auto c : pod.spec().containers()) {
    const ContainerStatus* s = observed.container(c.name());
    const bool exited = s != nullptr && s->state == ContainerState::exited;
    succeeded =
        succeeded && exited && s->exit_code == 0 && !observed.must_restart.contains(c.name());
    continues = continues || !exited || should_restart(pod, c, observed);
  }
  if (in.ended) return succeeded ? "Succeeded" : "Failed";
  if (!std::ranges::all_of(status.container_statuses(), has_run)) return "Pending";
  const bool init_done = initialized(pod, observed);
  for (const auto c : pod.spec().init_containers()) {
    const ContainerStatus* s = observed.container(c.name());
    if (s == nullptr || s->state != ContainerState::running) continue;
    if (!init_done && !init_complete(c, observed)) return "Pending";
    continues = true;
  }
  if (continues) return "Running";
  return succeeded ? "Succeeded" : "Failed";
}

// Adds conditions to a status patch.
class ConditionPatch {
 public:
  ConditionPatch(api::Editor<corev1::PodStatus> patch, corev1::Pod pod, WallTime now)
      : list_(patch.conditions()), pod_(pod), now_(format_time(now)) {}

  void set(const char* type, bool value, const std::string& reason = "",
           const std::string& message = "", std::optional<std::int64_t> generation = {}) {
    const char* status = value ? "True" : "False";
    const Value& before = api::find_condition(pod_.status(), type).json();
    const auto condition = list_.add()
                               .set_type(type)
                               .set_status(status)
                               .set_observed_generation(generation.value_or(pod_.generation()))
                               .set_last_probe_time("")
                               .set_last_transition_time(api::transition_time(before, status, now_))
                               .set_reason(api::omit_empty(reason))
                               .set_message(api::omit_empty(message));
    if (std::string_view(type).starts_with("PodResize"))
      condition.set_last_probe_time(api::transition_time(before, status, now_));
    make_empty_fields_null(condition);
    // Conditions are merged by type, so stale fields must be cleared explicitly.
    for (const auto& [field, old_value] : before.members()) {
      if (!condition.json().has(field)) condition.json().set(field, Value());
    }
  }
  void remove(const char* type) {
    if (api::find_condition(pod_.status(), type).is_set()) {
      list_.add().set_type(type).json().set("$patch", "delete");
    }
  }

 private:
  api::ListEditor<corev1::PodCondition> list_;
  corev1::Pod pod_;
  std::string now_;
};

void set_initialized(ConditionPatch& conditions, corev1::Pod pod, const Observed& observed) {
  // Since KEP-5532, the condition stays true while init containers run again.
  if (initialized(pod, observed) ||
      (api::is_condition_true(pod, "Initialized") &&
       api::feature_enabled("RestartAllContainersOnContainerExits"))) {
    return conditions.set("Initialized", true);
  }
  std::vector<std::string> names;
  for (const auto c : pod.spec().init_containers()) {
    if (!init_complete(c, observed)) names.push_back(c.name());
  }
  conditions.set("Initialized", false, "ContainersNotInitialized",
                 fmt::format("containers with incomplete status: [{}]", join(names, " ")));
}

// `reason` is that of a pod in a terminal phase, or "".
void set_readiness(ConditionPatch& conditions, corev1::Pod pod, const Observed& observed,
                   std::string reason) {
  std::vector<std::string> unready, gates;
  for (const auto c : pod.spec().init_containers()) {
    if (is_sidecar(c) && !observed.health_of(c.name()).ready) unready.push_back(c.name());
  }
  for (const auto c : pod.spec().containers()) {
    if (!observed.health_of(c.name()).ready) unready.push_back(c.name());
  }
  std::string message;
  if (reason.empty() && !unready.empty()) {
    reason = "ContainersNotReady";
    message = fmt::format("containers with unready status: [{}]", join(unready, " "));
  }
  for (const auto gate : pod.spec().readiness_gates()) {
    const auto& type = gate.condition_type();
    const auto condition = api::find_condition(pod.status(), type);
    if (!condition.is_set()) {
      gates.push_back(fmt::format(
          R"(corresponding condition of pod readiness gate "{}" does not exist.)", type));
    } else if (condition.status() != "True") {
      gates.push_back(fmt::format(R"(the status of pod readiness gate "{}" is not "True", but {})",
                                  type, condition.status()));
    }
  }
  if (reason.empty() && !gates.empty()) {
    conditions.set("Ready", false, "ReadinessGatesNotReady", join(gates, ", "));
  } else {
    conditions.set("Ready", reason.empty(), reason, message);
  }
  conditions.set("ContainersReady", reason.empty(), reason, message);
}

bool has_restart_all_rule(corev1::Container container) {
  return std::ranges::any_of(container.restart_policy_rules(), [](auto rule) {
    return rule.action() == corev1::ContainerRestartRuleAction::kRestartAllContainers;
  });
}

void set_conditions(api::Editor<corev1::PodStatus> status, corev1::Pod pod, const StatusInput& in) {
  ConditionPatch conditions(status, pod, in.now);
  const bool terminal = api::is_terminal_phase(status.view().phase());
  const bool succeeded = status.view().phase() == "Succeeded";
  // A pod that is deleted while it is pending keeps the reasons of that phase.
  const bool failed =
      terminal && (!pod.deleting() || in.failure || init_failed(pod, in.observed) ||
                   std::ranges::all_of(status.view().container_statuses(), has_run));
  const char* outcome = succeeded ? "PodCompleted" : failed ? "PodFailed" : "";
  conditions.set("PodReadyToStartContainers", in.observed.sandbox_ready && !in.ended);
  if (succeeded) {
    conditions.set("Initialized", true, outcome);
  } else {
    set_initialized(conditions, pod, in.observed);
  }
  set_readiness(conditions, pod, in.observed, outcome);
  conditions.set("PodScheduled", true);
  if (!terminal && should_restart_all(pod, in.observed)) {
    conditions.set("AllContainersRestarting", true, "RestartAllContainersStarted",
                   "container exited with restart policy rule");
  } else if (std::ranges::any_of(pod.spec().containers(), has_restart_all_rule) ||
             std::ranges::any_of(pod.spec().init_containers(), has_restart_all_rule)) {
    conditions.set("AllContainersRestarting", false, outcome);
  }
  if (in.ended && in.failure && in.failure->disrupted) {
    conditions.set("DisruptionTarget", true, "TerminationByKubelet",
                   in.failure->reason == "Preempting"
                       ? "Pod was preempted by Kubelet to accommodate a critical pod."
                       : in.failure->message);
  }
  const ResizeStatus resize = terminal ? ResizeStatus() : in.resize;
  if (resize.pending_message.empty()) {
    conditions.remove("PodResizePending");
  } else {
    conditions.set("PodResizePending", true, "Deferred", resize.pending_message);
  }
  if (!resize.in_progress) return conditions.remove("PodResizeInProgress");
  conditions.set("PodResizeInProgress", true, resize.error.empty() ? "" : "Error", resize.error,
                 resize.in_progress);
}

void set_addresses(api::Editor<corev1::PodStatus> status, corev1::Pod pod, const StatusInput& in) {
  const auto add = [](auto list, const std::string& first, const std::string& second) {
    list.add().set_ip(first);
    if (!second.empty()) list.add().set_ip(second);
  };
  if (!in.host_ip.empty()) {
    add(status.set_host_ip(in.host_ip).host_ips(), in.host_ip, in.second_host_ip);
  }
  const bool uses_host_ip = pod.spec().host_network();
  const std::string& ip = uses_host_ip ? in.host_ip : in.pod_ip;
  if (!ip.empty()) {
    add(status.set_pod_ip(ip).pod_ips(), ip, uses_host_ip ? in.second_host_ip : in.second_pod_ip);
  } else if (!in.ended && !uses_host_ip && !pod.status().pod_ip().empty()) {
    // Its sandbox is gone. The address is not given to another pod while the status shows it.
    status.set_pod_ip("").pod_ips().reset();
  }
}

}  // namespace

std::vector<ContainerStatus> reported_instances(corev1::ContainerStatus reported, WallTime now) {
  std::vector<ContainerStatus> out;
  std::int64_t attempt = reported.restart_count();
  const auto add = [&](corev1::ContainerStateTerminated state) {
    const bool never_created = state.reason() == kStatusUnknown && state.container_id().empty();
    if (!state.is_set() || never_created || attempt < 0) return;
    const auto& id = state.container_id().empty() ? reported.container_id() : state.container_id();
    ContainerStatus& s = out.emplace_back();
    s.id = runtime_container_id(id);
    if (s.id != id) s.runtime_name = id.substr(0, id.find(':'));
    s.config.name = reported.name();
    s.config.attempt = static_cast<std::uint32_t>(attempt--);
    s.config.image = reported.image();
    s.config.image_id = reported.image_id();  // or a digest, which resolves to the same image
    s.state = ContainerState::exited;
    s.exit_code = static_cast<int>(state.exit_code());
    const auto user = reported.user().linux();
    s.user_known = user.is_set();
    s.user = user.uid();
    s.group = user.gid();
    for (const std::int64_t group : user.supplemental_groups()) s.groups.push_back(group);
    s.reason = state.reason().empty() ? kStatusUnknown : state.reason();
    s.message = state.message();
    const auto started = parse_clamped_time(state.started_at());
    if (started && *started != WallTime()) s.started_at = *started;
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

Requirements total_requirements(corev1::Pod pod) {
  Requirements out =
      pod.spec().has_resources() ? Requirements(pod.spec().resources()) : Requirements();
  const auto requests = api::pod_requests(pod.json(), {.use_status = false});
  const auto limits = api::pod_limits(pod.json(), {.use_status = false});
  const runtime::Resources cgroup = pod_resources(pod);
  for (const auto& [name, limit] :
       {std::pair("cpu", cgroup.cpu_quota_us), std::pair("memory", cgroup.memory_limit_bytes)}) {
    if (requests.contains(name))
      out.edit().requests().set(name, Value(requests.at(name).to_string()));
    if (limit > 0) out.edit().limits().set(name, Value(limits.at(name).to_string()));
  }
  return out;
}

StatusPatch make_status(corev1::Pod pod, const StatusInput& in) {
  const auto spec = pod.spec();
  StatusPatch patch;
  const auto status = patch.edit();
  status.set_observed_generation(pod.generation())
      .set_start_time(pod.status().has_start_time() ? pod.status().start_time()
                                                    : format_time(in.admitted_at.value_or(in.now)));
  if (in.failure && in.ended) {
    status.set_phase("Failed").set_reason(in.failure->reason).set_message(in.failure->message);
    if (!in.admitted_at && !in.failure->disrupted && !in.observed.sandbox_existed &&
        pod.status().container_statuses().empty()) {
      ConditionPatch(status, pod, in.now).remove("PodScheduled");  // rejected
      return patch;
    }
  }
  const bool init_done = initialized(pod, in.observed);
  for (const auto c : spec.init_containers())
    set_container_status(status.init_container_statuses().add(), pod, c, in, init_done);
  for (const auto c : sorted_by_name(spec.containers()))
    set_container_status(status.container_statuses().add(), pod, c, in, init_done);
  for (const auto c : sorted_by_name(api::ephemeral_containers(spec)))
    set_container_status(status.ephemeral_container_statuses().add(), pod, c, in, init_done);
  status.set_phase(phase_of(pod, in, status.view()));
  // Another component's explanation, such as NodeLost, lasts for one phase.
  if (!in.failure && !pod.status().reason().empty() &&
      status.view().phase() != pod.status().phase())
    status.set_reason("").set_message("");
  set_conditions(status, pod, in);
  set_addresses(status, pod, in);
  // An init container that succeeds on its stop signal has not initialized the pod.
  const bool was_initialized =
      spec.init_containers().empty() || api::is_condition_true(pod, "Initialized");
  if (in.ended) end_waiting_containers(status, was_initialized);
  if (!api::feature_enabled("InPlacePodLevelResourcesVerticalScaling")) return patch;
  for (const auto& [name, amount] : api::pod_requests(pod.json(), {.use_status = false})) {
    status.allocated_resources().set(name, Value(amount.to_string()));
  }
  status.set_resources(in.actuated.pod ? *in.actuated.pod : total_requirements(pod));
  return patch;
}

}  // namespace skiff::kubelet
