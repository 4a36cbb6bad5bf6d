// Table cells for pods, including the status summary.
#include "printers/printers.hpp"

#include "skiff/api/age.hpp"
#include "skiff/api/helpers/by_name.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/lib/base/seconds.hpp"

namespace skiff::apiserver::print {
namespace {

// Returns the termination reason, or else the signal or exit code.
std::string termination_reason(corev1::ContainerStateTerminated terminated) {
  if (!terminated.reason().empty()) return terminated.reason();
  if (terminated.signal() != 0) return "Signal:" + to_string(terminated.signal());
  return "ExitCode:" + to_string(terminated.exit_code());
}

struct Restarts {
  std::int64_t count = 0;
  std::optional<WallTime> last;

  void add(corev1::ContainerStatus status) {
    count += status.restart_count();
    const auto at = parse_clamped_time(status.last_state().terminated().finished_at());
    if (at && (!last || *last < *at)) last = *at;
  }
};

// Gathered from a Pod's container statuses.
struct Summary {
  std::string reason;
  std::int64_t ready = 0;
  Restarts restarts;
  Restarts sidecar_restarts;
};

// Returns false if the pod is still waiting for this init container.
bool summarize_init_container(corev1::Pod pod, std::size_t index, corev1::ContainerStatus status,
                              bool sidecar, Summary& s) {
  const auto inits = pod.spec().init_containers();
  s.restarts.add(status);
  if (sidecar) s.sidecar_restarts.add(status);
  const auto terminated = status.state().terminated();
  const auto& waiting = status.state().waiting().reason();
  if (terminated.is_set() && terminated.exit_code() == 0) return true;
  if (sidecar && status.started()) {
    if (status.ready()) ++s.ready;
    return true;
  }
  if (terminated.is_set()) {
    s.reason = "Init:" + termination_reason(terminated);
  } else if (!waiting.empty() && waiting != "PodInitializing") {
    s.reason = "Init:" + waiting;
  } else {
    s.reason = "Init:" + to_string(index) + "/" + to_string(inits.size());
  }
  return false;
}

void summarize_containers(corev1::Pod pod, Summary& s) {
  s.restarts = s.sidecar_restarts;
  bool running = false;
  std::string failure;
  const auto statuses = pod.status().container_statuses();
  for (std::size_t i = statuses.size(); i-- > 0;) {
    s.restarts.add(statuses[i]);
    const corev1::ContainerState state = statuses[i].state();
    if (!state.waiting().reason().empty()) {
      s.reason = state.waiting().reason();
    } else if (state.has_terminated()) {
      s.reason = termination_reason(state.terminated());
      if (state.terminated().exit_code() != 0) failure = s.reason;
    } else if (statuses[i].ready() && state.has_running()) {
      running = true;
      ++s.ready;
    }
  }
  if (s.reason != "Completed") return;
  if (running && api::is_ready(pod)) {
    s.reason = "Running";
  } else if (running || !failure.empty()) {
    s.reason = text_or(failure, "NotReady");
  }
}

Summary summarize(corev1::Pod pod) {
  const corev1::PodStatus status = pod.status();
  Summary s;
  s.reason = text_or(status.reason(), status.phase());
  if (api::find_condition(status, "PodScheduled").reason() == "SchedulingGated") {
    s.reason = "SchedulingGated";
  }
  bool initializing = false;
  const auto inits = status.init_container_statuses();
  const api::ByName specs(pod.spec().init_containers());
  for (std::size_t i = 0; i < inits.size() && !initializing; ++i) {
    const bool sidecar = api::is_sidecar(specs[inits[i].name()]);
    initializing = !summarize_init_container(pod, i, inits[i], sidecar, s);
  }
  if (!initializing || api::is_condition_true(pod, "Initialized")) summarize_containers(pod, s);
  if (pod.deleting() && status.reason() == "NodeLost") {
    s.reason = "Unknown";
  } else if (pod.deleting() && !api::is_pod_terminal(pod)) {
    s.reason = "Terminating";
  }
  return s;
}

std::string readiness_gates(corev1::Pod pod) {
  const auto gates = pod.spec().readiness_gates();
  if (gates.empty()) return std::string(kNone);
  const auto passed = std::ranges::count_if(
      gates, [&](auto gate) { return api::is_condition_true(pod, gate.condition_type()); });
  return to_string(passed) + "/" + to_string(gates.size());
}

}  // namespace

Cells pod(const Value& o, WallTime now) {
  const corev1::Pod pod(o);
  const Summary s = summarize(pod);
  std::size_t total = pod.spec().containers().size();
  for (const auto c : pod.spec().init_containers()) total += api::is_sidecar(c) ? 1 : 0;
  std::string restarts = to_string(s.restarts.count);
  if (s.restarts.count != 0 && s.restarts.last) {
    restarts += " (" + api::human_duration(now - *s.restarts.last) + " ago)";
  }
  const corev1::PodStatus status = pod.status();
  return row(name(o), to_string(s.ready) + "/" + to_string(total), s.reason, std::move(restarts),
             age(o, now), or_none(text_or(status.pod_ips()[0].ip(), status.pod_ip())),
             or_none(pod.spec().node_name()), or_none(status.nominated_node_name()),
             readiness_gates(pod));
}

}  // namespace skiff::apiserver::print
