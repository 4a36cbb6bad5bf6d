// The Job strategy: the generated selector, and the status changes that a Job's controller may make
// (KEP-4368).
#include "skiff/api/editors/batch.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/lib/base/text.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry::jobs {
namespace {

using api::batchv1::Job;
using api::batchv1::JobStatus;

constexpr std::string_view kUidLabel = "batch.kubernetes.io/controller-uid";
constexpr std::string_view kJobController = "system:serviceaccount:kube-system:job-controller";

Value generated_labels(Job job) {
  Value labels = Value::object();
  for (const std::string prefix : {"batch.kubernetes.io/", ""}) {
    labels.set(prefix + "controller-uid", job.metadata().uid());
    labels.set(prefix + "job-name", job.metadata().name());
  }
  return labels;
}

// Labels that were copied from another Job would make this one adopt its pods.
void check_generated_selector(Job job, api::FieldErrors& errors) {
  if (job.spec().manual_selector()) return;
  const Value expected = generated_labels(job);
  const auto labels = job.spec().template_().metadata().labels();
  for (const api::Member& m : expected.members()) {
    if (labels[m.name] == m.value.as_string()) continue;
    errors.invalid("spec.template.metadata.labels[" + std::string(m.name) + "]", labels[m.name],
                   "must be '" + m.value.as_string() + "'");
  }
  const auto selector = api::LabelSelector::from(job.spec().selector().json());
  if (selector && !selector->matches(expected))
    errors.invalid("spec.selector", job.spec().selector().json(), "`selector` not auto-generated");
}

// Validation has checked that each list of indexes ("0,2-4") is in order.
bool indexes_overlap(JobStatus status) {
  if (status.failed_indexes().empty()) return false;
  std::vector<std::pair<std::int64_t, std::int64_t>> ranges;
  for (const std::string_view list :
       {std::string_view(status.completed_indexes()), std::string_view(status.failed_indexes())}) {
    for (std::string_view range : split_nonempty(list, ",")) {
      const auto first = parse_integer<std::int64_t>(next_token(range, '-')).value_or(0);
      ranges.emplace_back(first, parse_integer<std::int64_t>(range).value_or(first));
    }
  }
  std::ranges::sort(ranges);
  const auto overlap = [](const auto& a, const auto& b) { return a.second >= b.first; };
  return std::ranges::adjacent_find(ranges, overlap) != ranges.end();
}

struct StatusProblem {
  enum class Type : std::uint8_t { invalid, required };
  Type type;
  std::string field;
  std::string message;
  bool operator==(const StatusProblem&) const = default;
};

std::vector<StatusProblem> status_problems(Job job) {
  using Type = StatusProblem::Type;
  std::vector<StatusProblem> out;
  const auto reject_if = [&](bool broken, const char* field, const char* message,
                             Type type = Type::invalid) {
    if (broken) out.push_back({type, std::string("status.") + field, message});
  };
  const auto is = [&](std::string_view type) { return api::is_condition_true(job.json(), type); };
  const JobStatus status = job.status();
  const bool complete = is("Complete"), failed = is("Failed"), finished = complete || failed;
  const bool strict = api::feature_enabled("JobManagedBy");
  reject_if(complete && !is("SuccessCriteriaMet") && (strict || job.spec().has_success_policy()),
            "conditions", "Complete requires SuccessCriteriaMet");
  reject_if(is("SuccessCriteriaMet") && (is("FailureTarget") || failed), "conditions",
            "SuccessCriteriaMet excludes FailureTarget and Failed");
  if (!strict) return out;
  reject_if(failed && !is("FailureTarget"), "conditions", "Failed requires FailureTarget");
  reject_if(complete && !status.has_completion_time(), "completionTime", "for a Complete Job",
            Type::required);
  reject_if(status.has_completion_time() && status.completion_time() < status.start_time(),
            "completionTime", "must not be before startTime");
  const bool never_starts =
      job.spec().suspend() && job.spec().has_completions() && job.spec().completions() == 0;
  reject_if(finished && !status.has_start_time() && !never_starts, "startTime",
            "for a finished Job", Type::required);
  reject_if(finished && status.active() > 0, "active", "must be 0 for a finished Job");
  reject_if(finished && status.terminating() > 0, "terminating", "must be 0 for a finished Job");
  reject_if(finished && !status.uncounted_terminated_pods().json().empty(),
            "uncountedTerminatedPods", "must be empty for a finished Job");
  reject_if(status.ready() > status.active(), "ready", "must not be greater than active");
  reject_if(indexes_overlap(status), "failedIndexes", "must not overlap with completedIndexes");
  return out;
}

void check_status_change(Job job, Job old, api::FieldErrors& errors) {
  const auto existing = status_problems(old);
  for (const StatusProblem& problem : status_problems(job)) {
    if (std::ranges::count(existing, problem) > 0) continue;
    if (problem.type == StatusProblem::Type::required) {
      errors.required(problem.field, problem.message);
    } else {
      errors.add("FieldValueInvalid", problem.field, "Invalid value: " + problem.message);
    }
  }
  if (!api::feature_enabled("JobManagedBy")) return;
  const JobStatus now = job.status(), before = old.status();
  const auto spec = job.spec();
  const bool elastic = spec.completion_mode() == api::batchv1::CompletionMode::kIndexed &&
                       spec.completions() == spec.parallelism();
  if (now.succeeded() < before.succeeded() && !elastic)
    errors.invalid("status.succeeded", now.succeeded(), "cannot decrease");
  if (now.failed() < before.failed())
    errors.invalid("status.failed", now.failed(), "cannot decrease");
  if (now.has_completion_time() && before.has_completion_time() &&
      now.completion_time() != before.completion_time())
    errors.invalid("status.completionTime", now.completion_time(), "field is immutable");
  const bool resumes = api::is_condition_true(old.json(), "Suspended") &&
                       api::find_condition(now, "Suspended").status() == "False";
  if (before.has_start_time() && now.start_time() != before.start_time() && !spec.suspend() &&
      !resumes)
    errors.invalid("status.startTime", now.start_time(), "may change only for a suspended Job");
}

}  // namespace

Result<void> job_create(Call&, Value& doc) {
  if (Job(doc).spec().manual_selector()) return {};
  const Value generated = generated_labels(Job(doc));
  const auto spec = api::Editor<Job>(doc).spec();
  const auto labels = spec.template_().metadata().labels();
  for (const api::Member& m : generated.members())
    if (!labels.view().contains(m.name)) labels.set(m.name, m.value.as_string());
  const auto selected = spec.selector().match_labels();
  if (!selected.view().contains(kUidLabel))
    selected.set(kUidLabel, generated[kUidLabel].as_string());
  return {};
}

void validate_job(Call& call, const Value& doc, const Value* old, api::FieldErrors& errors) {
  if (!old || Job(*old).spec().manual_selector()) check_generated_selector(Job(doc), errors);
  if (!old) return;
  // The built-in controller is exempt: a rejected write, as after the clock was set back, would
  // leave its Job unfinished.
  const bool built_in = call.context.user && call.context.user->name == kJobController &&
                        call.context.source == WriteContext::Source::process;
  if (call.target.subresource == "status" && !built_in)
    check_status_change(Job(doc), Job(*old), errors);
}

}  // namespace skiff::registry::jobs
