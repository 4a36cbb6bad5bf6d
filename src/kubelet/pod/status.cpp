#include "pod/status.hpp"

#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/base/clock.hpp"
#include "skiff/base/seconds.hpp"

namespace skiff::kubelet {
namespace {

using runtime::ContainerState;
using runtime::ContainerStatus;

Value terminated_state(const ContainerStatus& s, const StatusInput& in) {
  Value t = Value::object({{"exitCode", s.exit_code}});
  if (s.signal != 0) t.set("signal", s.signal);
  t.set("reason", s.reason.empty() ? (s.exit_code == 0 ? "Completed" : "Error") : s.reason);
  const auto it = in.termination_messages.find(s.id);
  if (it != in.termination_messages.end() && !it->second.empty()) {
    t.set("message", it->second);
  } else if (!s.message.empty()) {
    t.set("message", s.message);
  }
  t.set("startedAt", s.started_at ? Value(format_time(*s.started_at)) : Value());
  t.set("finishedAt", s.finished_at ? Value(format_time(*s.finished_at)) : Value());
  t.set("containerID", "skiff://" + s.id);
  return Value::object({{"terminated", std::move(t)}});
}

Value waiting_state(std::string_view reason, const std::string& message) {
  Value w = Value::object({{"reason", reason}});
  if (!message.empty()) w.set("message", message);
  return Value::object({{"waiting", std::move(w)}});
}

Value container_state(const Value& pod, const Value& container, const ContainerStatus* s,
                      const StatusInput& in) {
  const std::string& name = container["name"].as_string();
  const auto reason = in.waiting.find(name);
  if (s != nullptr && s->state == ContainerState::running) {
    Value r = Value::object();
    if (s->started_at) r.set("startedAt", format_time(*s->started_at));
    return Value::object({{"running", std::move(r)}});
  }
  if (s != nullptr && s->state == ContainerState::exited) {
    // Before a restart, the state is waiting and the termination moves to lastState.
    if (!in.ended && reason != in.waiting.end() && !is_ephemeral(pod, name) &&
        should_restart(pod, container, *s)) {
      return waiting_state(reason->second.reason, reason->second.message);
    }
    return terminated_state(*s, in);
  }
  if (reason != in.waiting.end())
    return waiting_state(reason->second.reason, reason->second.message);
  const bool created = s != nullptr;
  const bool behind_others = !pod["spec"]["initContainers"].empty() && !created;
  return waiting_state(behind_others ? "PodInitializing" : "ContainerCreating", "");
}

Value mount_statuses(const Value& container) {
  Value out = Value::array();
  for (const Value& m : container["volumeMounts"].items()) {
    Value& mount = out.push_back(Value::object({{"name", m["name"]}}));
    mount.set("mountPath", m["mountPath"]);
    if (!m["readOnly"].as_bool()) continue;
    const bool whole = m["recursiveReadOnly"].as_string_or("Disabled") != "Disabled";
    mount.set("readOnly", true);
    mount.set("recursiveReadOnly", whole ? "Enabled" : "Disabled");
  }
  return out;
}

// Resources as given and, while it runs, as in force (KEP-1287).
void add_resources(const Value& container, bool running, const StatusInput& in, Value& out) {
  const Value& given = container["resources"];
  if (!given["requests"].empty()) out.set("allocatedResources", given["requests"]);
  const auto actual = in.resources.find(container["name"].as_string());
  const Value& shown = running && actual != in.resources.end() ? actual->second : given;
  out.set("resources", shown.is_object() ? shown : Value::object());
}

Value container_status(const Value& pod, const Value& container, const StatusInput& in) {
  const std::string& name = container["name"].as_string();
  const auto found = in.observed.containers.find(name);
  const ContainerStatus* s = found != in.observed.containers.end() ? &found->second : nullptr;
  const auto health = in.observed.health.find(name);
  const bool running = s != nullptr && s->state == ContainerState::running;
  const bool is_init = find_named(pod["spec"]["initContainers"], name) != nullptr;

  Value out = Value::object({{"name", Value(name)}});
  Value state = container_state(pod, container, s, in);
  const ContainerStatus* last = nullptr;
  if (s != nullptr && s->state == ContainerState::exited && state.has("waiting")) {
    last = s;
  } else if (const auto it = in.previous.find(name); it != in.previous.end()) {
    last = &it->second;
  }
  out.set("state", std::move(state));
  out.set("lastState", last != nullptr ? terminated_state(*last, in) : Value::object());
  const bool done = is_init && !is_sidecar(container) && s != nullptr &&
                    s->state == ContainerState::exited && s->exit_code == 0;
  out.set("ready", done || (running && health != in.observed.health.end() && health->second.ready));
  const auto restarts = in.restarts.find(name);
  out.set("restartCount", restarts != in.restarts.end() ? restarts->second : 0);
  out.set("image", container["image"]);
  out.set("imageID", s != nullptr ? s->config.image_id : "");
  if (s != nullptr) out.set("containerID", "skiff://" + s->id);
  if (!is_ephemeral(pod, name)) {
    out.set("started", running && (health == in.observed.health.end() || health->second.started));
  } else {
    out.set("ready", false);  // never probed
  }
  if (running) {
    Value linux_user = Value::object({{"uid", s->user}, {"gid", s->group}});
    Value groups = Value::array();
    for (const std::int64_t g : s->groups) groups.push_back(g);
    if (groups.empty()) groups.push_back(s->group);
    linux_user.set("supplementalGroups", std::move(groups));
    out.set("user", Value::object({{"linux", std::move(linux_user)}}));
  }
  add_resources(container, running, in, out);
  if (const auto it = in.device_health.find(name); it != in.device_health.end()) {
    out.set("allocatedResourcesStatus", it->second);
  }
  if (Value mounts = mount_statuses(container); !mounts.empty()) {
    out.set("volumeMounts", std::move(mounts));
  }
  return out;
}

// All of them have ended: whether one of them will run again.
bool any_will_restart(const Value& pod, const StatusInput& in) {
  for (const Value& c : pod["spec"]["containers"].items()) {
    const auto it = in.observed.containers.find(c["name"].as_string());
    // A container known only from a previous run is about to restart.
    if (it == in.observed.containers.end() || should_restart(pod, c, it->second)) return true;
  }
  return false;
}

// Upstream's rule (pod lifecycle, "pod phase").
std::string phase_of(const Value& pod, const StatusInput& in, const Value& mains, bool init_done) {
  if (!in.failed_reason.empty() || init_failed(pod, in.observed)) return "Failed";
  if (!init_done) return in.ended ? "Failed" : "Pending";
  std::size_t running = 0, waiting = 0, ended = 0, succeeded = 0;
  for (const Value& status : mains.items()) {
    const Value& state = status["state"];
    if (state.has("running")) {
      ++running;
    } else if (state.has("terminated")) {
      ++ended;
      if (state["terminated"]["exitCode"].as_int() == 0) ++succeeded;
    } else if (status["lastState"].has("terminated")) {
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

class Conditions {
 public:
  Conditions(const Value& pod, WallTime now) : pod_(pod), now_(format_time(now)) {}

  void set(const char* type, bool value, const std::string& reason = "",
           const std::string& message = "") {
    const char* status = value ? "True" : "False";
    Value c = Value::object({{"type", type}, {"status", status}});
    c.set("observedGeneration", pod_["metadata"]["generation"].as_int());
    c.set("lastProbeTime", nullptr);
    const Value& before = api::find_condition(pod_["status"], type);
    c.set("lastTransitionTime", api::transition_time(before, status, now_));
    // Conditions are merged by type, so stale fields must be cleared explicitly.
    if (!reason.empty()) {
      c.set("reason", reason);
    } else if (!before.is_null() && before.has("reason")) {
      c.set("reason", nullptr);
    }
    if (!message.empty()) {
      c.set("message", message);
    } else if (!before.is_null() && before.has("message")) {
      c.set("message", nullptr);
    }
    list_.push_back(std::move(c));
  }
  // One that holds only sometimes: takes it away when it is there and no longer true.
  void set_if(const char* type, bool holds, const std::string& reason, const std::string& message) {
    if (holds) return set(type, true, reason, message);
    if (!api::find_condition(pod_["status"], type).is_null()) {
      list_.push_back(Value::object({{"type", type}, {"$patch", "delete"}}));
    }
  }
  Value take() { return std::move(list_); }

 private:
  const Value& pod_;
  std::string now_;
  Value list_ = Value::array();
};

std::string bracketed(const std::vector<std::string>& names) {
  std::string out = "[";
  for (const std::string& n : names) out += (out.size() > 1 ? " " : "") + n;
  return out + "]";
}

std::vector<std::string> unready(const Value& statuses) {
  std::vector<std::string> names;
  for (const Value& s : statuses.items()) {
    if (!s["ready"].as_bool()) names.push_back(s["name"].as_string());
  }
  return names;
}

Value make_conditions(const Value& pod, const StatusInput& in, const std::string& phase,
                      bool init_done, const Value& inits, const Value& mains) {
  Conditions conditions(pod, in.now);
  const bool over = api::is_terminal_phase(phase);
  conditions.set("PodReadyToStartContainers", in.observed.sandbox_ready && !over);
  if (init_done || phase == "Succeeded") {
    const bool none_needed = phase == "Succeeded";
    conditions.set("Initialized", true, none_needed ? "PodCompleted" : "");
  } else {
    conditions.set("Initialized", false, "ContainersNotInitialized",
                   "containers with incomplete status: " + bracketed(unready(inits)));
  }
  std::vector<std::string> not_ready = unready(mains);
  for (const Value& c : pod["spec"]["initContainers"].items()) {
    const Value* s = find_named(inits, c["name"].as_string());
    if (is_sidecar(c) && s != nullptr && !(*s)["ready"].as_bool()) {
      not_ready.push_back(c["name"].as_string());
    }
  }
  std::string reason;
  std::string message;
  if (over) {
    reason = phase == "Succeeded" ? "PodCompleted" : "PodFailed";
  } else if (!not_ready.empty()) {
    reason = "ContainersNotReady";
    message = "containers with unready status: " + bracketed(not_ready);
  }
  const bool containers_ready = reason.empty();
  std::string gate_message;
  for (const Value& gate : pod["spec"]["readinessGates"].items()) {
    const std::string& type = gate["conditionType"].as_string();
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
  if (in.disrupted) {
    conditions.set("DisruptionTarget", true, "TerminationByKubelet", in.failed_message);
  }
  const ResizeStatus& resize = in.resize;
  conditions.set_if("PodResizePending", !over && !resize.pending_reason.empty(),
                    resize.pending_reason, resize.pending_message);
  conditions.set_if("PodResizeInProgress", !over && resize.in_progress,
                    resize.error.empty() ? "" : "Error", resize.error);
  return conditions.take();
}

Value ip_list(const std::string& first, const std::string& second) {
  Value out = Value::array({Value::object({{"ip", first}})});
  if (!second.empty()) out.push_back(Value::object({{"ip", second}}));
  return out;
}

}  // namespace

std::vector<ContainerStatus> reported_instances(const Value& reported, WallTime now) {
  std::vector<ContainerStatus> out;
  std::int64_t attempt = reported["restartCount"].as_int();
  for (const Value* state : {&reported["state"]["running"], &reported["state"]["terminated"],
                             &reported["lastState"]["terminated"]}) {
    if (!state->is_object() || attempt < 0) continue;
    const std::string& id =
        (state->has("containerID") ? *state : reported)["containerID"].as_string();
    ContainerStatus& s = out.emplace_back();
    s.id = id.substr(id.rfind('/') + 1);
    s.config.name = reported["name"].as_string();
    s.config.attempt = static_cast<std::uint32_t>(attempt--);
    s.config.image = reported["image"].as_string();
    s.config.image_id = reported["imageID"].as_string();
    s.state = ContainerState::exited;
    s.exit_code = static_cast<int>((*state)["exitCode"].as_int(137));
    s.signal = static_cast<int>((*state)["signal"].as_int());
    s.reason = (*state)["reason"].as_string_or("ContainerStatusUnknown");
    s.message = (*state)["message"].as_string();
    if (const auto started = parse_clamped_time((*state)["startedAt"].as_string()))
      s.started_at = *started;
    const auto finished = parse_clamped_time((*state)["finishedAt"].as_string());
    s.finished_at = finished ? *finished : now;
  }
  return out;
}

Value final_status_after_reboot(const Value& pod, WallTime now) {
  StatusInput in;
  in.now = now;
  in.ended = true;
  in.observed.sandbox_existed = true;
  for (const char* list : kContainerStatusLists) {
    for (const Value& reported : pod["status"][list].items()) {
      const std::string& name = reported["name"].as_string();
      const Value& state = reported["state"];
      in.restarts[name] = static_cast<int>(reported["restartCount"].as_int());
      const std::vector<ContainerStatus> instances = reported_instances(reported, now);
      if (instances.empty() || state.has("waiting")) continue;
      in.observed.containers[name] = instances.front();
      if (instances.size() > 1) in.previous[name] = instances[1];
    }
  }
  return plan(pod, in.observed).finished ? make_status(pod, in) : Value();
}

Value make_status(const Value& pod, const StatusInput& in) {
  const Value& spec = pod["spec"];
  const bool init_done = initialized(pod, in.observed);
  Value inits = Value::array();
  for (const Value& c : spec["initContainers"].items()) {
    inits.push_back(container_status(pod, c, in));
  }
  Value mains = Value::array();
  for (const Value& c : spec["containers"].items()) {
    mains.push_back(container_status(pod, c, in));
  }
  Value ephemerals = Value::array();
  for (const Value& c : spec["ephemeralContainers"].items()) {
    ephemerals.push_back(container_status(pod, c, in));
  }
  const std::string phase = phase_of(pod, in, mains, init_done);

  Value status = Value::object(
      {{"observedGeneration", pod["metadata"]["generation"].as_int()}, {"phase", Value(phase)}});
  status.set("conditions", make_conditions(pod, in, phase, init_done, inits, mains));
  if (!in.failed_reason.empty()) {
    status.set("reason", in.failed_reason);
    status.set("message", in.failed_message);
  }
  if (!in.host_ip.empty()) {
    status.set("hostIP", in.host_ip);
    status.set("hostIPs", ip_list(in.host_ip, in.second_host_ip));
  }
  const bool of_host = is_host_network(pod) && in.observed.sandbox_existed;
  const std::string& ip = of_host ? in.host_ip : in.pod_ip;
  if (!ip.empty()) {
    status.set("podIP", ip);
    status.set("podIPs", ip_list(ip, of_host ? in.second_host_ip : in.second_pod_ip));
  }
  const Value& started = pod["status"]["startTime"];
  status.set("startTime", started.is_string()     ? started
                          : in.start_time.empty() ? Value(format_time(in.now))
                                                  : Value(in.start_time));
  // A pod that was turned away never had containers.
  if (!in.failed_reason.empty() && !in.observed.sandbox_existed) return status;
  if (!inits.empty()) status.set("initContainerStatuses", std::move(inits));
  status.set("containerStatuses", std::move(mains));
  if (!ephemerals.empty()) status.set("ephemeralContainerStatuses", std::move(ephemerals));
  Value allocated = api::to_value(api::pod_requests(pod, {.use_status = false}));
  if (!allocated.empty()) status.set("allocatedResources", std::move(allocated));
  if (const Value& of_pod = spec["resources"]; of_pod.is_object()) {
    const auto actual = in.resources.find("");
    status.set("resources", actual != in.resources.end() ? actual->second : of_pod);
  }
  return status;
}

}  // namespace skiff::kubelet
