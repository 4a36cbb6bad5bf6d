// Validates Jobs and CronJobs.
#include "validation/job.hpp"

#include <algorithm>
#include <charconv>
#include <optional>
#include <set>

#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/time_zone.hpp"

namespace skiff::api {
namespace {

constexpr std::int64_t kMaxIndexedCount = 100'000;
// Of an indexed job with more indexes than that and a back-off limit for each.
constexpr std::int64_t kMaxWithHighCompletions = 10'000;
constexpr std::size_t kMaxRules = 20;
constexpr std::size_t kMaxExitCodes = 255;
constexpr std::size_t kMaxPodConditionPatterns = 20;
constexpr std::size_t kMaxManagedByLength = 63;
constexpr std::size_t kMaxSucceededIndexesLength = std::size_t{64} * 1024;

void check_at_most(FieldErrors& errors, const Path& path, const Value& value, std::int64_t limit,
                   const std::string& detail) {
  if (value.as_int() > limit) errors.invalid(path, value, detail);
}

void check_high_completions(FieldErrors& errors, const Path& path, const Value& spec) {
  const bool many = spec["completions"].as_int() > kMaxIndexedCount;
  if (!many || spec["backoffLimitPerIndex"].is_null()) return;
  const std::string when =
      "must be less than or equal to 10000 when completions are above 100000 and used with backoff "
      "limit per index";
  if (spec["maxFailedIndexes"].is_null())
    errors.required(child(path, "maxFailedIndexes"),
                    "must be specified when completions is above 100000");
  for (const char* field : {"parallelism", "maxFailedIndexes"})
    check_at_most(errors, child(path, field), spec[field], kMaxWithHighCompletions, when);
}

void check_indexed(FieldErrors& errors, const Path& path, const Value& spec) {
  const Value& completions = spec["completions"];
  const Value& max_failed = spec["maxFailedIndexes"];
  const Path max_failed_path = child(path, "maxFailedIndexes");
  if (!max_failed.is_null() && spec["backoffLimitPerIndex"].is_null())
    errors.required(child(path, "backoffLimitPerIndex"), "when maxFailedIndexes is specified");
  if (spec["completionMode"].as_string() != "Indexed") {
    for (const char* field : {"backoffLimitPerIndex", "maxFailedIndexes", "successPolicy"})
      if (!spec[field].is_null())
        errors.invalid(child(path, field), spec[field], "requires indexed completion mode");
    return;
  }
  if (completions.is_null())
    errors.required(child(path, "completions"), "when completion mode is Indexed");
  check_at_most(errors, child(path, "parallelism"), spec["parallelism"], kMaxIndexedCount,
                "must be less than or equal to 100000 when completion mode is Indexed");
  if (!completions.is_null())
    check_at_most(errors, max_failed_path, max_failed, completions.as_int(),
                  "must be less than or equal to completions");
  check_at_most(errors, max_failed_path, max_failed, kMaxIndexedCount,
                "must be less than or equal to 100000");
  check_high_completions(errors, path, spec);
}

void check_exit_codes(FieldErrors& errors, const Path& path, const Value& rule, const Value& pod) {
  const Value& name = rule["containerName"];
  const auto named = [&](const char* list) {
    const auto containers = pod[list].items();
    return std::any_of(containers.begin(), containers.end(),
                       [&](const Value& c) { return c["name"] == name; });
  };
  if (!name.is_null() && !named("containers") && !named("initContainers"))
    errors.invalid(child(path, "containerName"), name,
                   "must be one of the container or initContainer names in the pod template");
  const Path values_path = child(path, "values");
  const auto values = rule["values"].items();
  if (values.empty()) errors.invalid(values_path, rule["values"], "at least one value is required");
  if (values.size() > kMaxExitCodes) errors.too_many(values_path, values.size(), kMaxExitCodes);
  std::set<std::int64_t> seen;
  for (std::size_t i = 0; i < values.size(); ++i) {
    if (rule["operator"].as_string() == "In" && values[i].as_int() == 0)
      errors.invalid(at(values_path, i), values[i], "must not be 0 for the In operator");
    if (!seen.insert(values[i].as_int()).second) errors.duplicate(at(values_path, i), values[i]);
  }
  if (!std::is_sorted(values.begin(), values.end(),
                      [](const Value& a, const Value& b) { return a.as_int() < b.as_int(); }))
    errors.invalid(values_path, rule["values"], "must be ordered");
}

void check_failure_policy(FieldErrors& errors, const Path& path, const Value& spec) {
  const Path rules_path = child(path, "rules");
  const auto rules = spec["podFailurePolicy"]["rules"].items();
  if (rules.size() > kMaxRules) errors.too_many(rules_path, rules.size(), kMaxRules);
  for (std::size_t i = 0; i < rules.size(); ++i) {
    const Value& rule = rules[i];
    const Path here = at(rules_path, i);
    if (rule["action"].as_string() == "FailIndex" && spec["backoffLimitPerIndex"].is_null())
      errors.invalid(child(here, "action"), rule["action"],
                     "requires the backoffLimitPerIndex to be set");
    const bool codes = rule["onExitCodes"].is_object();
    const bool conditions = !rule["onPodConditions"].empty();
    if (codes)
      check_exit_codes(errors, child(here, "onExitCodes"), rule["onExitCodes"],
                       spec["template"]["spec"]);
    if (rule["onPodConditions"].size() > kMaxPodConditionPatterns)
      errors.too_many(child(here, "onPodConditions"), rule["onPodConditions"].size(),
                      kMaxPodConditionPatterns);
    for (std::size_t j = 0; j < rule["onPodConditions"].size(); ++j)
      check_one_of(errors, child(at(child(here, "onPodConditions"), j), "status"),
                   rule["onPodConditions"][j]["status"], {"False", "True", "Unknown"});
    if (codes && conditions)
      errors.invalid(here, rule,
                     "specifying both OnExitCodes and OnPodConditions is not supported");
    if (!codes && !conditions)
      errors.invalid(here, rule, "specifying one of OnExitCodes and OnPodConditions is required");
  }
}

// How many indexes `text` ("0,2-4") names; complains when it is no such list, in order and below
// `completions`.
std::optional<std::int64_t> count_indexes(std::string_view text, std::int64_t completions) {
  std::int64_t sum = 0;
  std::int64_t last = -1;
  while (!text.empty()) {
    const std::string_view part = text.substr(0, text.find(','));
    text.remove_prefix(std::min(text.size(), part.size() + 1));
    const char* end = part.data() + part.size();
    std::int64_t first = 0;
    auto [rest, error] = std::from_chars(part.data(), end, first);
    std::int64_t to = first;
    if (error == std::errc{} && rest != end && *rest == '-') {
      auto [rest_of_range, range_error] = std::from_chars(rest + 1, end, to);
      if (range_error != std::errc{} || to <= first) return std::nullopt;
      rest = rest_of_range;
    }
    if (error != std::errc{} || rest != end || first <= last || to >= completions)
      return std::nullopt;
    sum += to - first + 1;
    last = to;
  }
  return sum;
}

void check_success_policy(FieldErrors& errors, const Path& path, const Value& spec) {
  const Path rules_path = child(path, "rules");
  const auto rules = spec["successPolicy"]["rules"].items();
  if (rules.size() > kMaxRules) errors.too_many(rules_path, rules.size(), kMaxRules);
  const std::int64_t completions = spec["completions"].as_int();
  for (std::size_t i = 0; i < rules.size(); ++i) {
    const Path here = at(rules_path, i);
    const Value& indexes = rules[i]["succeededIndexes"];
    const Value& count = rules[i]["succeededCount"];
    if (indexes.is_null() && count.is_null())
      errors.required(here, "at least one of succeededCount or succeededIndexes must be specified");
    std::int64_t named = completions;
    if (!indexes.is_null()) {
      const Path indexes_path = child(here, "succeededIndexes");
      if (indexes.as_string().size() > kMaxSucceededIndexesLength)
        errors.too_long(indexes_path, kMaxSucceededIndexesLength);
      const auto total = count_indexes(indexes.as_string(), completions);
      if (!total)
        errors.invalid(indexes_path, indexes,
                       "error parsing succeededIndexes: not a list of indexes in order, each below "
                       "completions");
      named = total.value_or(completions);
    }
    if (count.as_int() < 0)
      errors.invalid(child(here, "succeededCount"), count, std::string(kNotNegative));
    check_at_most(errors, child(here, "succeededCount"), count, completions,
                  "must be less than or equal to " + std::to_string(completions) +
                      " (the number of specified completions)");
    if (named < completions)
      check_at_most(errors, child(here, "succeededCount"), count, named,
                    "must be less than or equal to " + std::to_string(named) +
                        " (the number of indexes in the specified succeededIndexes field)");
  }
}

void check_job_spec(FieldErrors& errors, const Path& path, const Value& spec) {
  check_indexed(errors, path, spec);
  const Path pods = child(path, "template");
  validate_pod_template(errors, pods, spec["template"]);
  const Path policy_path = child(child(pods, "spec"), "restartPolicy");
  const Value& policy = spec["template"]["spec"]["restartPolicy"];
  if (policy.as_string() == "Always")
    errors.required(policy_path, "valid values: \"OnFailure\", \"Never\"");
  if (const Value& by = spec["managedBy"]; !by.is_null()) {
    if (by.as_string().size() > kMaxManagedByLength)
      errors.too_long(child(path, "managedBy"), kMaxManagedByLength);
    check_required_text(errors, child(path, "managedBy"), by, domain_prefixed_path_errors);
  }
  if (spec["successPolicy"].is_object() && spec["completionMode"].as_string() == "Indexed")
    check_success_policy(errors, child(path, "successPolicy"), spec);
  if (!spec["podFailurePolicy"].is_object()) return;
  check_failure_policy(errors, child(path, "podFailurePolicy"), spec);
  if (policy.as_string() == "OnFailure")
    errors.invalid(policy_path, policy,
                   "only \"Never\" is supported when podFailurePolicy is specified");
  if (const Value& replaced = spec["podReplacementPolicy"];
      !replaced.is_null() && replaced.as_string() != "Failed")
    errors.not_supported(child(path, "podReplacementPolicy"), replaced, {"Failed"});
}

// The last index makes the longest host name.
void check_host_name(const Subject& s) {
  const Value& spec = s.doc["spec"];
  const std::int64_t completions = spec["completions"].as_int();
  if (spec["completionMode"].as_string() != "Indexed" || completions <= 0) return;
  const Value& name = s.doc["metadata"]["name"];
  const std::string host = name.as_string() + "-" + std::to_string(completions - 1);
  if (!dns1123_label_errors(host).empty())
    s.errors.invalid("metadata.name", name,
                     "will not able to create pod with invalid DNS label: " + host);
}

void copy(Value& to, const Value& from, std::string_view field) {
  if (const Value* v = from.find(field))
    to.set(field, *v);
  else
    to.erase(field);
}

// The scheduling directives and resources of a suspended Job are mutable.
Value with_mutable_fields_of(Value before, const Value& now) {
  Value& meta = before.member("metadata");
  copy(meta, now["metadata"], "labels");
  copy(meta, now["metadata"], "annotations");
  Value& spec = before.member("spec");
  for (const char* field : {"nodeSelector", "tolerations", "schedulingGates"})
    copy(spec, now["spec"], field);
  Value& affinity = spec.member("affinity");
  copy(affinity, now["spec"]["affinity"], "nodeAffinity");
  if (affinity.empty()) spec.erase("affinity");
  for (const char* list : {"initContainers", "containers"}) {
    const auto changed = now["spec"][list].items();
    if (spec[list].size() != changed.size() || changed.empty()) continue;
    std::size_t i = 0;
    for (Value& container : spec.member(list).mutable_items()) {
      if (container["name"] == changed[i]["name"]) copy(container, changed[i], "resources");
      ++i;
    }
  }
  return before;
}

void check_job_update(const Subject& s) {
  const Value& spec = s.doc["spec"];
  const Value& before = s.before()["spec"];
  const bool elastic =
      spec["completionMode"].as_string() == "Indexed" && spec["completions"] == spec["parallelism"];
  if (!elastic)
    check_immutable(s.errors, "spec.completions", spec["completions"], before["completions"]);
  const Value& status = s.before()["status"];
  const bool waits = before["suspend"].as_bool() && status["active"].as_int() == 0 &&
                     (has_true_condition(status, "Suspended") || status["startTime"].is_null());
  check_immutable(
      s.errors, "spec.template", spec["template"],
      waits ? with_mutable_fields_of(before["template"], spec["template"]) : before["template"]);
}

void check_status_indexes(const Subject& s) {
  const Value &spec = s.doc["spec"], &status = s.doc["status"];
  if (status.has("completedIndexes") && spec["completionMode"].as_string() != "Indexed")
    s.errors.invalid("status.completedIndexes", status["completedIndexes"],
                     "may only be set for an Indexed Job");
  if (status.has("failedIndexes") && !spec.has("backoffLimitPerIndex"))
    s.errors.invalid("status.failedIndexes", status["failedIndexes"],
                     "may only be set together with spec.backoffLimitPerIndex");
  for (const char* field : {"completedIndexes", "failedIndexes"})
    if (spec.has("completions") &&
        !count_indexes(status[field].as_string(), spec["completions"].as_int()))
      s.errors.invalid(child("status", field), status[field],
                       "must be a list of indexes in order, each below completions");
}

void check_schedule(FieldErrors& errors, const Path& path, const Value& schedule) {
  const std::string& text = schedule.as_string();
  if (text.empty()) return;
  if (text.find("TZ") != std::string::npos)
    return errors.invalid(path, schedule,
                          "cannot use TZ or CRON_TZ in schedule, use timeZone field instead");
  if (auto parsed = Schedule::parse(text); !parsed)
    errors.invalid(path, schedule, parsed.error().message);
}

}  // namespace

void check_job(const Subject& s) {
  const Value& spec = s.doc["spec"];
  check_job_spec(s.errors, "spec", spec);
  const Value& own = spec["selector"];
  if (own.is_null() && spec["manualSelector"].as_bool()) s.errors.required("spec.selector");
  if (!own["matchLabels"].empty() || !own["matchExpressions"].empty()) {
    auto selector = LabelSelector::from(own);
    const Value& labels = spec["template"]["metadata"]["labels"];
    if (selector && !selector->matches(labels))
      s.errors.invalid("spec.template.metadata.labels", labels.is_null() ? Value::object() : labels,
                       "`selector` does not match template `labels`");
  }
  if (s.old)
    check_job_update(s);
  else
    check_host_name(s);
}

// The rest of the Job's state machine is in registry/strategy/job.cpp.
void check_job_status(const Subject& s) {
  const Value& status = s.doc["status"];
  for (const char* field : {"active", "succeeded", "failed", "ready", "terminating"})
    if (status[field].as_int() < 0)
      s.errors.invalid(child("status", field), status[field], std::string(kNotNegative));
  const Value conditions = Value();
  if (has_true_condition(status, "Complete") && has_true_condition(status, "Failed"))
    s.errors.invalid("status.conditions", conditions,
                     "cannot set Complete=True and Failed=true conditions");
  if (status.has("completionTime") && !has_true_condition(status, "Complete"))
    s.errors.invalid("status.completionTime", status["completionTime"],
                     "cannot set completionTime when there is no Complete=True condition");
  check_status_indexes(s);
  std::set<std::string_view> uncounted;
  for (const Member& m : status["uncountedTerminatedPods"].members()) {
    for (std::size_t i = 0; i < m.value.size(); ++i) {
      const Path path = at(child("status.uncountedTerminatedPods", m.name), i);
      if (m.value[i].as_string().empty()) s.errors.invalid(path, "", "must not be empty");
      if (!uncounted.insert(m.value[i].as_string()).second) s.errors.duplicate(path, m.value[i]);
    }
  }
  if (!s.old) return;
  const Value& before = s.before()["status"];
  for (const char* type : {"Failed", "Complete", "FailureTarget", "SuccessCriteriaMet"})
    if (has_true_condition(before, type) && !has_true_condition(status, type))
      s.errors.invalid("status.conditions", conditions,
                       std::string("cannot disable the terminal ") + type + "=True condition");
}

void check_cron_job(const Subject& s) {
  const Value& spec = s.doc["spec"];
  check_schedule(s.errors, "spec.schedule", spec["schedule"]);
  const Value& job = spec["jobTemplate"];
  const Path path = "spec.jobTemplate";
  check_job_spec(s.errors, path + ".spec", job["spec"]);
  if (job["spec"].has("selector"))
    s.errors.invalid(path + ".spec.selector", job["spec"]["selector"],
                     "`selector` will be auto-generated");
  if (job["spec"]["manualSelector"].as_bool())
    s.errors.not_supported(path + ".spec.manualSelector", true, {"nil", "false"});
  if (const Value& zone = spec["timeZone"]; !zone.is_null()) {
    const std::string& name = zone.as_string();
    if (name.empty())
      s.errors.invalid("spec.timeZone", zone, "timeZone must be nil or non-empty string");
    else if (name == "Local")
      s.errors.invalid("spec.timeZone", zone,
                       "timeZone must be an explicit time zone as defined "
                       "in https://www.iana.org/time-zones");
    else if (auto known = TimeZone::find(name); !known)
      s.errors.invalid("spec.timeZone", zone, known.error().message);
  }
}

}  // namespace skiff::api
