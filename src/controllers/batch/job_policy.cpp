// Evaluates a Job's failure and success policies for its pods and indexes.
#include "batch/job.hpp"

namespace skiff::controllers {
namespace {

constexpr Duration kInitialBackoff = 10s;
constexpr Duration kMaxBackoff = 10min;

// The first container that ended with an exit code of the rule.
const Value* container_with_code(const Value& statuses, const Value& rule) {
  const std::string& desired = rule["containerName"].as_string();
  const bool in = rule["operator"].as_string() == "In";
  for (const Value& container : statuses.items()) {
    const Value& ended = container["state"]["terminated"];
    if (!ended.is_object() || ended["exitCode"].as_int() == 0) continue;
    if (!desired.empty() && desired != container["name"].as_string()) continue;
    const bool listed = std::ranges::any_of(
        rule["values"].items(), [&](const Value& code) { return code == ended["exitCode"]; });
    if (listed == in) return &container;
  }
  return nullptr;
}

// Why the rule matches the pod; nothing when it does not.
std::optional<std::string> match(const Value& rule, const Value& pod) {
  const std::string name =
      pod["metadata"]["namespace"].as_string() + "/" + pod["metadata"]["name"].as_string();
  const Value& status = pod["status"];
  if (rule["onExitCodes"].is_object()) {
    const Value* container = container_with_code(status["containerStatuses"], rule["onExitCodes"]);
    if (container == nullptr) {
      container = container_with_code(status["initContainerStatuses"], rule["onExitCodes"]);
    }
    if (container == nullptr) return std::nullopt;
    return "Container " + (*container)["name"].as_string() + " for pod " + name +
           " failed with exit code " +
           std::to_string((*container)["state"]["terminated"]["exitCode"].as_int());
  }
  for (const Value& desired : rule["onPodConditions"].items()) {
    const Value& present = api::find_condition(status, desired["type"].as_string());
    if (!present.is_null() && present["status"] == desired["status"]) {
      return "Pod " + name + " has condition " + desired["type"].as_string();
    }
  }
  return std::nullopt;
}

std::optional<WallTime> containers_finished_at(const Value& statuses) {
  std::optional<WallTime> last;
  for (const Value& container : statuses.items()) {
    const auto at = time_of(container["state"]["terminated"]["finishedAt"]);
    if (!at) return std::nullopt;
    last = std::max(last.value_or(*at), *at);
  }
  return last;
}

}  // namespace

FailurePolicyMatch match_failure_policy(const Value& policy, const Value& pod) {
  using enum FailurePolicyMatch::Action;
  std::size_t index = 0;
  for (const Value& rule : policy["rules"].items()) {
    const std::size_t at = index++;
    const std::optional<std::string> reason = match(rule, pod);
    if (!reason) continue;
    const std::string& action = rule["action"].as_string();
    if (action == "Ignore") return {ignore, ""};
    if (action == "FailIndex") return {fail_index, ""};
    if (action != "FailJob") return {};
    return {fail_job, *reason + " matching FailJob rule at index " + std::to_string(at)};
  }
  return {};
}

std::optional<std::string> match_success_policy(const Value& policy, std::int64_t completions,
                                                const IndexSet& succeeded) {
  if (succeeded.empty()) return std::nullopt;
  std::size_t index = 0;
  for (const Value& rule : policy["rules"].items()) {
    const std::string message = "Matched rules at index " + std::to_string(index++);
    const Value& count = rule["succeededCount"];
    if (rule["succeededIndexes"].is_null()) {
      if (!count.is_null() && succeeded.size() >= count.as_int()) return message;
      continue;
    }
    const auto desired = IndexSet::parse(rule["succeededIndexes"].as_string(), completions);
    if (desired.empty()) continue;
    const std::int64_t have = desired.common(succeeded);
    if (have == desired.size() || (!count.is_null() && have >= count.as_int())) return message;
  }
  return std::nullopt;
}

WallTime finished_at(const Value& pod) {
  const Value& status = pod["status"];
  if (const auto at = containers_finished_at(status["containerStatuses"])) return *at;
  const Value& ready = api::find_condition(status, "Ready");
  const auto unready = time_of(ready["lastTransitionTime"]);
  if (ready["status"].as_string() == "False" && unready) return *unready;
  const Value& meta = pod["metadata"];
  if (const auto deleted = time_of(meta["deletionTimestamp"])) {
    return *deleted - clamped_seconds(meta["deletionGracePeriodSeconds"].as_int());
  }
  return time_of(meta["creationTimestamp"]).value_or(WallTime{});
}

Duration failure_backoff(std::int64_t failures) {
  if (failures <= 0) return Duration{};
  Duration wait = kInitialBackoff;
  for (std::int64_t i = 1; i < failures && wait < kMaxBackoff; ++i) wait *= 2;
  return std::min(wait, kMaxBackoff);
}

const Value& job_end(const Value& job) {
  for (const char* type : {"Complete", "Failed"}) {
    const Value& c = api::find_condition(job["status"], type);
    if (c["status"].as_string() == "True") return c;
  }
  static const Value kNone;
  return kNone;
}

bool has_job_finalizer(const Value& pod) {
  return std::ranges::any_of(pod["metadata"]["finalizers"].items(),
                             [](const Value& f) { return f.as_string() == kJobFinalizer; });
}

Value release_patch(const api::Object& pod) {
  Value meta = Value::object(
      {{"uid", pod.uid()}, {"$deleteFromPrimitiveList/finalizers", Value::array({kJobFinalizer})}});
  return Value::object({{"metadata", std::move(meta)}});
}

}  // namespace skiff::controllers
