// Validates Jobs and CronJobs.
#include <algorithm>
#include <charconv>
#include <optional>
#include <set>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/time_zone.hpp"
#include "skiff/api/views/batch.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

constexpr std::int64_t kMaxIndexedCount = 100'000;
// Limits parallelism and maxFailedIndexes of a larger Job that has backoffLimitPerIndex.
constexpr std::int64_t kMaxWithHighCompletions = 10'000;
constexpr std::size_t kMaxRules = 20;
constexpr std::size_t kMaxExitCodes = 255;
constexpr std::size_t kMaxPodConditionPatterns = 20;
constexpr std::size_t kMaxManagedByLength = 63;
constexpr std::size_t kMaxSucceededIndexesLength = std::size_t{64} * 1024;

bool is_indexed(batchv1::JobSpec spec) {
  return spec.completion_mode() == batchv1::CompletionMode::kIndexed;
}

// `value` is empty for an unset field, which counts as 0.
void check_at_most(FieldErrors& errors, const Path& path, std::optional<std::int64_t> value,
                   std::int64_t limit, const std::string& detail) {
  if (value.value_or(0) > limit) errors.invalid(path, value ? Value(*value) : Value(), detail);
}

void check_high_completions(FieldErrors& errors, const Path& path, batchv1::JobSpec spec) {
  if (spec.completions() <= kMaxIndexedCount || !spec.has_backoff_limit_per_index()) return;
  const std::string detail =
      "must be less than or equal to 10000 when completions are above 100000 and used with backoff "
      "limit per index";
  if (!spec.has_max_failed_indexes())
    errors.required(child(path, "maxFailedIndexes"),
                    "must be specified when completions is above 100000");
  check_at_most(errors, child(path, "parallelism"), spec.parallelism(), kMaxWithHighCompletions,
                detail);
  check_at_most(errors, child(path, "maxFailedIndexes"), spec.max_failed_indexes(),
                kMaxWithHighCompletions, detail);
}

void check_indexed(FieldErrors& errors, const Path& path, batchv1::JobSpec spec) {
  if (spec.has_max_failed_indexes() && !spec.has_backoff_limit_per_index())
    errors.required(child(path, "backoffLimitPerIndex"), "when maxFailedIndexes is specified");
  if (!is_indexed(spec)) {
    constexpr const char* kDetail = "requires indexed completion mode";
    if (spec.has_backoff_limit_per_index())
      errors.invalid(child(path, "backoffLimitPerIndex"), spec.backoff_limit_per_index(), kDetail);
    if (spec.has_max_failed_indexes())
      errors.invalid(child(path, "maxFailedIndexes"), spec.max_failed_indexes(), kDetail);
    if (spec.has_success_policy())
      errors.invalid(child(path, "successPolicy"), spec.success_policy().json(), kDetail);
    return;
  }
  if (!spec.has_completions())
    errors.required(child(path, "completions"), "when completion mode is Indexed");
  check_at_most(errors, child(path, "parallelism"), spec.parallelism(), kMaxIndexedCount,
                "must be less than or equal to 100000 when completion mode is Indexed");
  const auto max_failed = if_set(spec.has_max_failed_indexes(), spec.max_failed_indexes());
  const Path max_failed_path = child(path, "maxFailedIndexes");
  if (spec.has_completions())
    check_at_most(errors, max_failed_path, max_failed, spec.completions(),
                  "must be less than or equal to completions");
  check_at_most(errors, max_failed_path, max_failed, kMaxIndexedCount,
                "must be less than or equal to 100000");
  check_high_completions(errors, path, spec);
}

void check_exit_codes(FieldErrors& errors, const Path& path,
                      batchv1::PodFailurePolicyOnExitCodesRequirement requirement,
                      corev1::PodSpec pod) {
  const auto is_named = [&](corev1::Container c) {
    return c.name() == requirement.container_name();
  };
  if (requirement.has_container_name() && std::ranges::none_of(pod.containers(), is_named) &&
      std::ranges::none_of(pod.init_containers(), is_named))
    errors.invalid(child(path, "containerName"), requirement.container_name(),
                   "must be one of the container or initContainer names in the pod template");
  const Path values_path = child(path, "values");
  const auto values = requirement.values();
  if (values.empty()) errors.invalid(values_path, values.json(), "at least one value is required");
  check_max_items(errors, values_path, values, kMaxExitCodes);
  std::set<std::int64_t> seen;
  for (std::size_t i = 0; i < values.size(); ++i) {
    if (requirement.operator_() == batchv1::PodFailurePolicyOnExitCodesOperator::kIn &&
        values[i] == 0)
      errors.invalid(at(values_path, i), values[i], "must not be 0 for the In operator");
    if (!seen.insert(values[i]).second) errors.duplicate(at(values_path, i), values[i]);
  }
  if (!std::ranges::is_sorted(values))
    errors.invalid(values_path, values.json(), "must be ordered");
}

void check_failure_policy(FieldErrors& errors, const Path& path, batchv1::JobSpec spec) {
  const Path rules_path = child(path, "rules");
  const auto rules = spec.pod_failure_policy().rules();
  check_max_items(errors, rules_path, rules, kMaxRules);
  for (const auto& [here, rule] : elements(rules_path, rules)) {
    if (rule.action() == batchv1::PodFailurePolicyAction::kFailIndex &&
        !spec.has_backoff_limit_per_index())
      errors.invalid(child(here, "action"), rule.action().str(),
                     "requires the backoffLimitPerIndex to be set");
    if (rule.has_on_exit_codes())
      check_exit_codes(errors, child(here, "onExitCodes"), rule.on_exit_codes(),
                       spec.template_().spec());
    const auto patterns = rule.on_pod_conditions();
    check_max_items(errors, child(here, "onPodConditions"), patterns, kMaxPodConditionPatterns);
    for (const auto& [pattern_path, pattern] : elements(here, "onPodConditions", patterns))
      check_one_of(errors, child(pattern_path, "status"), pattern.status(),
                   {"False", "True", "Unknown"});
    if (rule.has_on_exit_codes() && !patterns.empty())
      errors.invalid(here, rule.json(),
                     "specifying both OnExitCodes and OnPodConditions is not supported");
    if (!rule.has_on_exit_codes() && patterns.empty())
      errors.invalid(here, rule.json(),
                     "specifying one of OnExitCodes and OnPodConditions is required");
  }
}

// Counts the indexes in `text` ("0,2-4"). Returns nullopt unless they are in increasing order and
// below `completions`.
std::optional<std::int64_t> count_indexes(std::string_view text, std::int64_t completions) {
  std::int64_t sum = 0;
  std::int64_t last = -1;
  while (!text.empty()) {
    const std::string_view part = text.substr(0, text.find(','));
    text.remove_prefix(std::min(text.size(), part.size() + 1));
    const char* end = part.data() + part.size();
    std::int64_t first = 0;
    auto [rest, error] = std::from_chars(part.data(), end, first);
    std::int64_t end_index = first;
    if (error == std::errc{} && rest != end && *rest == '-') {
      auto [rest_of_range, range_error] = std::from_chars(rest + 1, end, end_index);
      if (range_error != std::errc{} || end_index <= first) return std::nullopt;
      rest = rest_of_range;
    }
    if (error != std::errc{} || rest != end || first <= last || end_index >= completions)
      return std::nullopt;
    sum += end_index - first + 1;
    last = end_index;
  }
  return sum;
}

void check_success_policy(FieldErrors& errors, const Path& path, batchv1::JobSpec spec) {
  const Path rules_path = child(path, "rules");
  const auto rules = spec.success_policy().rules();
  check_max_items(errors, rules_path, rules, kMaxRules);
  const std::int64_t completions = spec.completions();
  for (const auto& [here, rule] : elements(rules_path, rules)) {
    if (!rule.has_succeeded_indexes() && !rule.has_succeeded_count())
      errors.required(here, "at least one of succeededCount or succeededIndexes must be specified");
    std::int64_t index_count = completions;
    if (rule.has_succeeded_indexes()) {
      const Path indexes_path = child(here, "succeededIndexes");
      check_max_bytes(errors, indexes_path, rule.succeeded_indexes(), kMaxSucceededIndexesLength);
      const auto total = count_indexes(rule.succeeded_indexes(), completions);
      if (!total)
        errors.invalid(indexes_path, rule.succeeded_indexes(),
                       "error parsing succeededIndexes: not a list of indexes in order, each below "
                       "completions");
      index_count = total.value_or(completions);
    }
    const auto count = if_set(rule.has_succeeded_count(), rule.succeeded_count());
    if (rule.succeeded_count() < 0)
      errors.invalid(child(here, "succeededCount"), rule.succeeded_count(), kNotNegative);
    check_at_most(
        errors, child(here, "succeededCount"), count, completions,
        fmt::format("must be less than or equal to {} (the number of specified completions)",
                    completions));
    if (index_count < completions)
      check_at_most(errors, child(here, "succeededCount"), count, index_count,
                    fmt::format("must be less than or equal to {} (the number of indexes in the "
                                "specified succeededIndexes field)",
                                index_count));
  }
}

void check_job_spec(FieldErrors& errors, const Path& path, batchv1::JobSpec spec) {
  check_indexed(errors, path, spec);
  validate_pod_template(errors, child(path, "template"), spec.template_());
  const Path policy_path = child(path, "template.spec.restartPolicy");
  const corev1::RestartPolicy policy = spec.template_().spec().restart_policy();
  if (policy == corev1::RestartPolicy::kAlways)
    errors.required(policy_path, "valid values: \"OnFailure\", \"Never\"");
  if (spec.has_managed_by()) {
    const Path here = child(path, "managedBy");
    check_max_bytes(errors, here, spec.managed_by(), kMaxManagedByLength);
    check_required_text(errors, here, spec.managed_by(), domain_prefixed_path_errors);
  }
  if (spec.has_success_policy() && is_indexed(spec))
    check_success_policy(errors, child(path, "successPolicy"), spec);
  if (!spec.has_pod_failure_policy()) return;
  check_failure_policy(errors, child(path, "podFailurePolicy"), spec);
  if (policy == corev1::RestartPolicy::kOnFailure)
    errors.invalid(policy_path, policy.str(),
                   "only \"Never\" is supported when podFailurePolicy is specified");
  const auto replacement = spec.pod_replacement_policy();
  if (replacement.is_set() && replacement != batchv1::PodReplacementPolicy::kFailed)
    errors.not_supported(child(path, "podReplacementPolicy"), replacement.str(), {"Failed"});
}

// The last index makes the longest host name.
void check_host_name(FieldErrors& errors, batchv1::Job job) {
  const std::int64_t completions = job.spec().completions();
  if (!is_indexed(job.spec()) || completions <= 0) return;
  const std::string host = fmt::format("{}-{}", job.name(), completions - 1);
  if (!dns1123_label_errors(host).empty())
    errors.invalid("metadata.name", as_encoded(job.metadata(), job.name()),
                   "will not able to create pod with invalid DNS label: " + host);
}

void copy_resources(ListEditor<corev1::Container> to, ListView<corev1::Container> from) {
  if (to.view().size() != from.size()) return;
  const auto containers = to.items();
  for (std::size_t i = 0; i < containers.size(); ++i)
    if (containers[i].view().name() == from[i].name())
      containers[i].set_resources(if_set(from[i].resources()));
}

void copy_scheduling_directives(Editor<corev1::PodTemplateSpec> to, corev1::PodTemplateSpec from) {
  to.metadata().set_labels(if_set(from.labels())).set_annotations(if_set(from.annotations()));
  const Editor<corev1::PodSpec> spec = to.spec();
  spec.set_node_selector(if_set(from.spec().node_selector()))
      .set_tolerations(if_set(from.spec().tolerations()))
      .set_scheduling_gates(if_set(from.spec().scheduling_gates()));
  spec.affinity().set_node_affinity(if_set(from.spec().affinity().node_affinity()));
  if (spec.view().affinity().json().empty()) spec.clear_affinity();
}

// The scheduling directives and resources of a suspended Job are mutable.
bool is_allowed_template_update(corev1::PodTemplateSpec now, batchv1::Job old) {
  if (now == old.spec().template_()) return true;
  if (!old.spec().suspend()) return false;
  const batchv1::JobStatus status = old.status();
  const bool idle =
      status.active() == 0 && (has_true_condition(status, "Suspended") || !status.has_start_time());
  Document allowed(old.spec().template_());
  if (feature_enabled("MutableSchedulingDirectivesForSuspendedJobs") ? idle
                                                                     : !status.has_start_time())
    copy_scheduling_directives(allowed.edit(), now);
  if (idle && feature_enabled("MutablePodResourcesForSuspendedJobs")) {
    copy_resources(allowed.edit().spec().init_containers(), now.spec().init_containers());
    copy_resources(allowed.edit().spec().containers(), now.spec().containers());
  }
  return now == *allowed;
}

void check_job_update(FieldErrors& errors, batchv1::JobSpec spec, batchv1::Job old) {
  const batchv1::JobSpec before = old.spec();
  const auto completions = if_set(spec.has_completions(), spec.completions());
  const bool elastic =
      is_indexed(spec) && completions == if_set(spec.has_parallelism(), spec.parallelism());
  if (!elastic && completions != if_set(before.has_completions(), before.completions()))
    errors.invalid("spec.completions", completions ? Value(*completions) : Value(), kImmutable);
  if (!is_allowed_template_update(spec.template_(), old))
    errors.invalid("spec.template", spec.template_().json(), kImmutable);
}

void check_status_indexes(FieldErrors& errors, batchv1::JobSpec spec, batchv1::JobStatus status) {
  if (!status.completed_indexes().empty() && !is_indexed(spec))
    errors.invalid("status.completedIndexes", status.completed_indexes(),
                   "may only be set for an Indexed Job");
  if (status.has_failed_indexes() && !spec.has_backoff_limit_per_index())
    errors.invalid("status.failedIndexes", status.failed_indexes(),
                   "may only be set together with spec.backoffLimitPerIndex");
  if (!spec.has_completions()) return;
  constexpr const char* kDetail = "must be a list of indexes in order, each below completions";
  if (!count_indexes(status.completed_indexes(), spec.completions()))
    errors.invalid("status.completedIndexes", status.completed_indexes(), kDetail);
  if (!count_indexes(status.failed_indexes(), spec.completions()))
    errors.invalid("status.failedIndexes", status.failed_indexes(), kDetail);
}

void check_schedule(FieldErrors& errors, const Path& path, std::string_view schedule) {
  if (schedule.empty()) return;
  if (schedule.find("TZ") != std::string::npos)
    return errors.invalid(path, schedule,
                          "cannot use TZ or CRON_TZ in schedule, use timeZone field instead");
  if (auto parsed = Schedule::parse(schedule); !parsed)
    errors.invalid(path, schedule, parsed.error().message);
}

void check_job(const Subject& s) {
  const batchv1::Job job(s.doc);
  const batchv1::JobSpec spec = job.spec();
  check_job_spec(s.errors, "spec", spec);
  if (!spec.has_selector() && spec.manual_selector()) s.errors.required("spec.selector");
  if (!spec.selector().match_labels().empty() || !spec.selector().match_expressions().empty()) {
    const auto selector = LabelSelector::from(spec.selector().json());
    if (selector && !selector->matches(spec.template_().labels().json()))
      report_selector_mismatch(s.errors, spec.template_());
  }
  if (s.old)
    check_job_update(s.errors, spec, batchv1::Job(*s.old));
  else
    check_host_name(s.errors, job);
}

void check_condition_stays(FieldErrors& errors, const char* type, batchv1::JobStatus status,
                           batchv1::JobStatus before) {
  if (has_true_condition(before, type) && !has_true_condition(status, type))
    errors.invalid("status.conditions", Value(),
                   std::string("cannot disable the terminal ") + type + "=True condition");
}

// What other controllers of Jobs must observe (KEP-4368).
void check_job_state(const Subject& s) {
  if (!feature_enabled("JobManagedBy")) return;
  const batchv1::Job job(s.doc);
  const batchv1::JobStatus status = job.status(), before = batchv1::Job(s.before()).status();
  if (has_true_condition(status, "Complete") && has_true_condition(status, "Failed"))
    s.errors.invalid("status.conditions", Value(),
                     "cannot set Complete=True and Failed=true conditions");
  if (status.has_completion_time() && !has_true_condition(status, "Complete"))
    s.errors.invalid("status.completionTime", status.completion_time(),
                     "cannot set completionTime when there is no Complete=True condition");
  check_status_indexes(s.errors, job.spec(), status);
  for (const char* type : {"Failed", "Complete", "FailureTarget"})
    check_condition_stays(s.errors, type, status, before);
}

// The rest of the Job's state machine is in registry/strategy/job.cpp.
void check_job_status(const Subject& s) {
  const batchv1::Job job(s.doc);
  const batchv1::JobStatus status = job.status();
  for (const auto& [field, count] :
       {std::pair("active", status.active()), std::pair("succeeded", status.succeeded()),
        std::pair("failed", status.failed()), std::pair("ready", status.ready()),
        std::pair("terminating", status.terminating())})
    if (count < 0) s.errors.invalid(child("status", field), count, kNotNegative);
  const auto uncounted = status.uncounted_terminated_pods();
  std::set<std::string_view> seen;
  for (const auto& [field, uids] :
       {std::pair("succeeded", uncounted.succeeded()), std::pair("failed", uncounted.failed())}) {
    for (const auto& [path, uid] : elements("status.uncountedTerminatedPods", field, uids)) {
      if (uid.empty()) s.errors.invalid(path, "", "must not be empty");
      if (!seen.insert(uid).second) s.errors.duplicate(path, uid);
    }
  }
  check_condition_stays(s.errors, "SuccessCriteriaMet", status, batchv1::Job(s.before()).status());
}

void check_cron_job(const Subject& s) {
  const batchv1::CronJobSpec spec = batchv1::CronJob(s.doc).spec();
  // A migrated CronJob may have a time zone in its schedule.
  if (spec.schedule() != batchv1::CronJob(s.before()).spec().schedule())
    check_schedule(s.errors, "spec.schedule", spec.schedule());
  const batchv1::JobSpec job = spec.job_template().spec();
  const Path path = "spec.jobTemplate.spec";
  check_job_spec(s.errors, path, job);
  if (job.has_selector())
    s.errors.invalid(child(path, "selector"), job.selector().json(),
                     "`selector` will be auto-generated");
  if (job.manual_selector())
    s.errors.not_supported(child(path, "manualSelector"), true, {"nil", "false"});
  if (!spec.has_time_zone()) return;
  const auto& zone = spec.time_zone();
  if (zone.empty())
    s.errors.invalid("spec.timeZone", zone, "timeZone must be nil or non-empty string");
  else if (zone == "Local")
    s.errors.invalid("spec.timeZone", zone,
                     "timeZone must be an explicit time zone as defined "
                     "in https://www.iana.org/time-zones");
  else if (auto known = TimeZone::find(zone); !known)
    s.errors.invalid("spec.timeZone", zone, known.error().message);
}

}  // namespace

const KindRules kJobRules = {
    {"io.k8s.api.batch.v1.Job", check_job},
    {"io.k8s.api.batch.v1.Job", check_job_status, true},
    {"io.k8s.api.batch.v1.Job", check_job_state, true},
    {"io.k8s.api.batch.v1.CronJob", check_cron_job},
};

}  // namespace skiff::api
