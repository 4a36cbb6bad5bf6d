#include "pod_plan.hpp"

#include <algorithm>
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/base/backoff.hpp"
#include "skiff/base/fnv.hpp"
#include "skiff/base/seconds.hpp"

namespace skiff::simulated {
namespace {

using api::Value;

constexpr Duration kJobRuns = 1s;
constexpr Duration kInitialBackOff = 10s;  // as a kubelet's, doubling
constexpr Duration kMaxBackOff = 5min;
constexpr int kTerminated = 143;  // ended by SIGTERM

// A pseudo-random number that depends only on the arguments.
std::uint64_t number_of(const api::Object& pod, std::string_view purpose, std::int64_t round) {
  const std::uint64_t hash = fnv1a_64(pod.uid() + std::string(purpose) + std::to_string(round));
  return hash ^ (hash >> 32U);
}

std::string text_of(WallTime now, Duration after) {
  return format_time(now + std::chrono::duration_cast<WallTime::duration>(after));
}

Duration pick(const DurationRange& span, const api::Object& pod, std::string_view purpose,
              std::int64_t round) {
  const auto width = static_cast<std::uint64_t>((span.most - span.least).count());
  if (width == 0) return span.least;
  return span.least + Duration(number_of(pod, purpose, round) % (width + 1));
}

bool of_job(const api::Object& pod) {
  const auto owners = pod.metadata()["ownerReferences"].items();
  return std::any_of(owners.begin(), owners.end(),
                     [](const Value& o) { return o["kind"].as_string() == "Job"; });
}

std::int64_t restarts(const api::Object& pod) {
  constexpr std::size_t kFirst = 0;
  return pod["status"]["containerStatuses"][kFirst]["restartCount"].as_int();
}

Value condition(const Value& before, std::string_view type, bool holds, const std::string& now) {
  const char* status = holds ? "True" : "False";
  const std::string since = api::transition_time(api::find_condition(before, type), status, now);
  return Value::object({{"type", type}, {"status", status}, {"lastTransitionTime", since}});
}

bool gates_open(const api::Object& pod) {
  return std::ranges::all_of(pod["spec"]["readinessGates"].items(), [&](const Value& gate) {
    return api::is_condition_true(pod.root(), gate["conditionType"].as_string());
  });
}

Value conditions(const api::Object& pod, bool ready, const std::string& now) {
  const Value& before = pod["status"];
  Value out = Value::array();
  out.push_back(condition(before, "PodReadyToStartContainers", true, now));
  out.push_back(condition(before, "Initialized", true, now));
  out.push_back(condition(before, "Ready", ready && gates_open(pod), now));
  out.push_back(condition(before, "ContainersReady", ready, now));
  out.push_back(condition(before, "PodScheduled", true, now));
  for (const Value& c : before["conditions"].items()) {
    const auto known = out.items();
    const bool there = std::any_of(known.begin(), known.end(),
                                   [&](const Value& k) { return k["type"] == c["type"]; });
    if (!there) out.push_back(c);  // readiness gates and the like are others' to set
  }
  return out;
}

Value ended(int code, const std::string& started, const std::string& now) {
  Value out = Value::object({{"exitCode", code}, {"reason", code == 0 ? "Completed" : "Error"}});
  out.set("startedAt", started);
  out.set("finishedAt", now);
  return out;
}

Value container_status(const api::Object& pod, const Value& container, Value state, bool ready,
                       std::int64_t restart_count) {
  const std::string& name = container["name"].as_string();
  const std::string& image = container["image"].as_string();
  Value out = Value::object({{"name", name}, {"image", image}, {"imageID", image}});
  out.set("containerID", "simulated://" + pod.uid() + "/" + name);
  out.set("ready", ready);
  out.set("started", ready);
  out.set("restartCount", restart_count);
  out.set("state", std::move(state));
  return out;
}

Value containers(const api::Object& pod, const Value& state, bool ready, std::int64_t restarted) {
  Value out = Value::array();
  for (const Value& c : pod["spec"]["containers"].items()) {
    out.push_back(container_status(pod, c, state, ready, restarted));
  }
  return out;
}

// Builds a status from the constant fields, the new phase and the container statuses.
Value status_with(const api::Object& pod, const char* phase, Value container_statuses, bool ready,
                  const std::string& now) {
  Value out = Value::object({{"phase", phase}});
  out.set("conditions", conditions(pod, ready, now));
  out.set("containerStatuses", std::move(container_statuses));
  const std::int64_t generation = pod.metadata()["generation"].as_int();
  if (generation > 0) out.set("observedGeneration", generation);
  return out;
}

Value running(const api::Object& pod, const std::string& address, std::int64_t restarted,
              const std::string& now) {
  const Value state = Value::object({{"running", Value::object({{"startedAt", now}})}});
  const Value& before = pod["status"];
  Value list = containers(pod, state, true, restarted);
  for (std::size_t i = 0; i < before["containerStatuses"].size(); ++i) {
    const Value& last = before["containerStatuses"][i]["lastState"];
    if (!last.is_null()) list.mutable_items()[i].set("lastState", last);
  }
  Value out = status_with(pod, "Running", std::move(list), true, now);
  if (!before["startTime"].is_null()) return out;
  out.set("startTime", now);
  out.set("podIP", address);
  out.set("podIPs", Value::array({Value::object({{"ip", address}})}));
  Value inits = Value::array();
  for (const Value& c : pod["spec"]["initContainers"].items()) {
    const bool sidecar = api::is_sidecar(c);
    Value done = Value::object({{"terminated", ended(0, now, now)}});
    inits.push_back(container_status(pod, c, sidecar ? state : done, true, 0));
  }
  if (!inits.empty()) out.set("initContainerStatuses", std::move(inits));
  return out;
}

// The status of a pod whose containers have just ended.
Value over(const api::Object& pod, int code, const std::string& now) {
  constexpr std::size_t kFirst = 0;
  const Value& status = pod["status"]["containerStatuses"][kFirst]["state"]["running"];
  const std::string& since = status["startedAt"].as_string();
  const Value end = ended(code, since.empty() ? now : since, now);
  const std::string& policy = pod["spec"]["restartPolicy"].as_string();
  const bool again =
      !pod.deleting() && (policy == "Always" || (policy == "OnFailure" && code != 0));
  if (!again) {
    Value list = containers(pod, Value::object({{"terminated", end}}), false, restarts(pod));
    return status_with(pod, code == 0 ? "Succeeded" : "Failed", std::move(list), false, now);
  }
  Value waiting = Value::object({{"reason", "CrashLoopBackOff"}});
  waiting.set("message", "back-off restarting failed container");
  const Value state = Value::object({{"waiting", std::move(waiting)}});
  Value list = containers(pod, state, false, restarts(pod));
  for (Value& c : list.mutable_items()) c.set("lastState", Value::object({{"terminated", end}}));
  return status_with(pod, "Running", std::move(list), false, now);
}

Duration back_off(std::int64_t restarted) {
  return Backoff(kInitialBackOff, kMaxBackOff).after(restarted + 1);
}

// Returns the time remaining in `span`, which started at `begin`.
Duration left_of(Duration span, const Value& begin, WallTime now) {
  const auto since = parse_clamped_time(begin.as_string());
  const Duration passed = since ? Duration(now - *since) : Duration::zero();
  return std::max(span - passed, Duration::zero());
}

std::optional<Step> end_of_run(const api::Object& pod, const Rule& rule, const Value& running_since,
                               WallTime now) {
  std::optional<DurationRange> runs = rule.runs;
  if (!runs && of_job(pod)) runs = DurationRange{kJobRuns, kJobRuns};
  if (!runs) return std::nullopt;
  const std::int64_t round = restarts(pod);
  const Duration after = left_of(pick(*runs, pod, "runs", round), running_since, now);
  constexpr std::uint64_t kParts = 1'000'000;
  const auto drawn = static_cast<double>(number_of(pod, "fails", round) % kParts) / kParts;
  const int code = drawn < rule.fails ? 1 : rule.exit_code;
  return Step{after, false, over(pod, code, text_of(now, after))};
}

// Simulated containers exit on request. Controllers that track finished pods must see the final
// status.
Step end_of_deleted(const api::Object& pod, WallTime now) {
  const bool watched = !pod.metadata()["finalizers"].empty();
  if (!watched || api::is_pod_terminal(pod.root())) return {Duration::zero(), true, {}};
  return {Duration::zero(), false, over(pod, kTerminated, format_time(now))};
}

}  // namespace

const Rule& rule_for(const std::vector<Rule>& rules, const api::Object& pod) {
  static const Rule usual;
  for (const Rule& rule : rules) {
    const bool in = rule.ns.empty() || rule.ns == pod.ns();
    if (in && rule.selector.matches(pod.labels())) return rule;
  }
  return usual;
}

std::optional<Step> next_step(const api::Object& pod, const Rule& rule, const std::string& address,
                              WallTime now) {
  constexpr std::size_t kFirst = 0;
  if (pod.deleting()) return end_of_deleted(pod, now);
  if (api::is_pod_terminal(pod.root())) return std::nullopt;
  const Value& status = pod["status"];
  if (status["startTime"].is_null()) {
    const Duration after = pick(rule.starts, pod, "starts", 0);
    return Step{after, false, running(pod, address, 0, text_of(now, after))};
  }
  const Value& state = status["containerStatuses"][kFirst]["state"];
  if (state["running"].is_null()) {
    const std::int64_t restarted = restarts(pod);
    const Value& last = status["containerStatuses"][kFirst]["lastState"]["terminated"];
    const Duration after = left_of(back_off(restarted), last["finishedAt"], now);
    return Step{after, false, running(pod, address, restarted + 1, text_of(now, after))};
  }
  const bool ready = api::has_true_condition(status, "Ready");
  // A gate was opened or closed.
  if (ready != gates_open(pod)) {
    Value next = status;
    next.set("conditions", conditions(pod, true, format_time(now)));
    return Step{Duration::zero(), false, std::move(next)};
  }
  return end_of_run(pod, rule, state["running"]["startedAt"], now);
}

}  // namespace skiff::simulated
