// Plans a Job's pod changes and status.
#include <fmt/format.h>

#include <set>

#include "batch/job_tally.hpp"
#include "burst.hpp"
#include "skiff/api/feature_gates.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kIndexVariable = "JOB_COMPLETION_INDEX";
constexpr std::size_t kMaxReleased = 500;     // at a time: their UIDs are 20 KB of status
constexpr std::int64_t kBurst = 500;          // pods created or deleted at a time
constexpr std::size_t kMaxPrefixLength = 58;  // of a generated name

// A pod seems to have ended in the future if the clock has been set back since, or its node's clock
// was wrong. A backoff from then would suspend the Job for as long as that error.
Duration remaining_backoff(JobFailures failures, WallTime now) {
  constexpr auto kMaxClockSkew = 5min;
  if (failures.count == 0 || failures.last > now + kMaxClockSkew) return Duration{};
  return failures.last + failure_backoff(failures.count) - now;
}

std::int64_t failures_at_index(const JobPod& pod) {
  return pod.earlier_failures + pod.earlier_ignored;
}

bool is_ignored(const JobPod& pod) { return pod.action == FailurePolicyMatch::Action::ignore; }

std::set<std::string> names_of(const std::vector<PodPtr>& pods) {
  std::set<std::string> names;
  for (const PodPtr& pod : pods) names.insert(pod->name());
  return names;
}

class JobPlanner {
 public:
  JobPlanner(batchv1::Job job, const JobTally& pods, JobFailures failures, WallTime now);
  void change_pods();
  JobPlan finish();

 private:
  // The Job's outcome. It is reported after the pods are stopped and counted.
  struct JobResult {
    bool success;
    std::string reason;
    std::string message;
  };

  bool suspended() const { return spec_.suspend(); }
  void requeue_after(Duration after) { keep_earliest(plan_.requeue_after, after); }

  void flush_uncounted();
  void count_finished();
  void count_indexes();
  void find_last_failed();
  std::optional<JobResult> evaluate();
  std::optional<JobResult> existing_outcome() const;
  std::optional<JobResult> evaluate_limits();
  std::optional<JobResult> evaluate_indexes() const;
  void manage_replicas();
  std::int64_t desired_active() const;
  std::vector<PodPtr> surplus(std::int64_t desired) const;
  void mark_terminating(std::span<const PodPtr> pods);
  void create_pods(std::int64_t count);
  void create_indexed_pods(std::int64_t count);
  NewJobPod new_indexed_pod(std::int64_t index) const;
  void release_pods();
  void record_finished(const JobPod& pod);
  void record_suspension();
  void compute_status();
  void set_job_condition(const api::ConditionUpdate& condition);

  batchv1::Job job_;
  batchv1::JobSpec spec_;
  WallTime now_;
  const JobTally& pods_;
  bool indexed_;
  bool per_index_;
  bool replaces_failed_only_;
  std::int64_t completions_;  // -1 if unset: one success completes the Job
  Document<batchv1::JobStatus> status_;
  std::vector<std::string> uncounted_succeeded_;  // UIDs
  std::vector<std::string> uncounted_failed_;
  std::set<std::string> uncounted_;  // UIDs in the two lists
  JobTally::Counts counts_;          // after the deletions of this plan
  std::int64_t succeeded_ = 0;       // counted or not
  std::int64_t failed_ = 0;
  IndexSet succeeded_indexes_;
  IndexSet failed_indexes_;
  // The last failed pod of an index, kept until its successor has taken over its count of failures.
  std::map<std::int64_t, const JobPod*> last_failed_;
  std::optional<JobResult> result_;
  JobPlan plan_;
};

JobPlanner::JobPlanner(batchv1::Job job, const JobTally& pods, JobFailures failures, WallTime now)
    : job_(job),
      spec_(job.spec()),
      now_(now),
      pods_(pods),
      indexed_(spec_.completion_mode() == batchv1::CompletionMode::kIndexed),
      per_index_(indexed_ && spec_.has_backoff_limit_per_index()),
      replaces_failed_only_(replaces_failed_only(spec_)),
      completions_(spec_.has_completions() ? spec_.completions() : -1),
      status_(job.status()),
      counts_(pods.counts()) {
  plan_.failures = failures;
  flush_uncounted();
  count_finished();
  if (!status_->has_start_time() && !suspended()) status_.edit().set_start_time(format_time(now_));
}

void JobPlanner::change_pods() {
  result_ = evaluate();
  if (result_) {
    plan_.removed = pods_.pods_to_delete(kBurst);
    mark_terminating(plan_.removed);
  } else {
    if (!job_.deleting()) manage_replicas();
    const bool enough = completions_ < 0 ? succeeded_ > 0 : succeeded_ >= completions_;
    if (enough && counts_.active == 0 && plan_.created.empty()) {
      result_ = JobResult{true, "CompletionsReached", "Reached expected number of succeeded pods"};
    }
  }
}

JobPlan JobPlanner::finish() {
  if (!result_ && !job_.deleting()) record_suspension();
  release_pods();
  compute_status();
  plan_.status = std::move(status_);
  return std::move(plan_);
}

// Moves the uncounted pods that have lost their finalizer to the counters.
void JobPlanner::flush_uncounted() {
  const auto flush = [&](ListView<std::string> uids, std::vector<std::string>& remaining) {
    std::int64_t flushed = 0;
    for (const std::string& uid : std::set<std::string>(uids.begin(), uids.end())) {
      if (pods_.tracked().contains(uid)) {
        remaining.push_back(uid);
        uncounted_.insert(uid);
      } else {
        ++flushed;
      }
    }
    return flushed;
  };
  const batchv1::UncountedTerminatedPods uncounted = status_->uncounted_terminated_pods();
  const std::int64_t succeeded =
      status_->succeeded() + flush(uncounted.succeeded(), uncounted_succeeded_);
  const std::int64_t failed = status_->failed() + flush(uncounted.failed(), uncounted_failed_);
  status_.edit().set_succeeded(omit_empty(succeeded)).set_failed(omit_empty(failed));
}

void JobPlanner::count_finished() {
  succeeded_ = status_->succeeded() + std::ssize(uncounted_succeeded_);
  failed_ = status_->failed() + std::ssize(uncounted_failed_);
  std::optional<WallTime> last_success;
  std::vector<WallTime> failure_times;
  for (const auto& [uid, pod] : pods_.finished()) {
    if (!pod.valid || uncounted_.contains(uid)) continue;
    if (pod.succeeded) {
      ++succeeded_;
      last_success = std::max(last_success.value_or(pod.finished), pod.finished);
      plan_.failures = {};
    } else {
      if (!is_ignored(pod)) ++failed_;
      failure_times.push_back(pod.finished);
    }
  }
  std::ranges::sort(failure_times);
  for (const WallTime at : failure_times) {
    if (!last_success || at > *last_success) plan_.failures = {plan_.failures.count + 1, at};
  }
  if (indexed_) count_indexes();
}

void JobPlanner::count_indexes() {
  succeeded_indexes_ = IndexSet::parse(status_->completed_indexes(), completions_);
  failed_indexes_ = IndexSet::parse(status_->failed_indexes(), completions_);
  const std::int64_t limit = spec_.backoff_limit_per_index();
  for (const auto& [uid, pod] : pods_.finished()) {
    if (!pod.index) continue;
    if (pod.succeeded) succeeded_indexes_.insert(*pod.index);
    if (!per_index_ || !pod.failed) continue;
    const bool exhausted = !is_ignored(pod) && pod.earlier_failures >= limit;
    if (pod.action == FailurePolicyMatch::Action::fail_index || exhausted)
      failed_indexes_.insert(*pod.index);
  }
  succeeded_ = succeeded_indexes_.size();
  if (per_index_) find_last_failed();
}

void JobPlanner::find_last_failed() {
  const auto rank = [](const JobPod& pod) {
    return std::pair(failures_at_index(pod), pod.finished);
  };
  for (const auto& [uid, pod] : pods_.finished()) {
    if (!pod.index || !pod.failed) continue;
    const std::int64_t index = *pod.index;
    if (succeeded_indexes_.contains(index) || failed_indexes_.contains(index) ||
        pods_.active_indexes().contains(index)) {
      continue;
    }
    const JobPod*& last = last_failed_[index];
    if (last == nullptr || rank(*last) <= rank(pod)) last = &pod;
  }
}

// Decides whether the Job must finish. An earlier decision is final.
std::optional<JobPlanner::JobResult> JobPlanner::evaluate() {
  if (auto end = existing_outcome()) return end;
  if (auto message = pods_.fatal_failure())
    return JobResult{false, "PodFailurePolicy", std::move(*message)};
  if (auto end = evaluate_limits()) return end;
  return indexed_ ? evaluate_indexes() : std::nullopt;
}

std::optional<JobPlanner::JobResult> JobPlanner::existing_outcome() const {
  for (const bool success : {true, false}) {
    const auto c = api::find_condition(*status_, success ? "SuccessCriteriaMet" : "FailureTarget");
    if (c.status() != "True") continue;
    return JobResult{success, c.reason(), c.message()};
  }
  return std::nullopt;
}

std::optional<JobPlanner::JobResult> JobPlanner::evaluate_limits() {
  const std::int64_t limit = spec_.has_backoff_limit() ? spec_.backoff_limit() : 6;
  // Containers that are restarted in place do not appear as failed pods.
  const bool in_place =
      spec_.template_().spec().restart_policy() == corev1::RestartPolicy::kOnFailure;
  const std::int64_t restarts = in_place ? counts_.restarts : 0;
  if (failed_ > limit || (restarts > 0 && restarts >= limit)) {
    return JobResult{false, "BackoffLimitExceeded", "Job has reached the specified backoff limit"};
  }
  const auto started = time_of(status_->start_time());
  if (!spec_.has_active_deadline_seconds() || !started || suspended()) return std::nullopt;
  if (api::is_condition_true(job_, "Suspended"))
    return std::nullopt;  // the start time is reset now
  const Duration left = *started + clamped_seconds(spec_.active_deadline_seconds()) - now_;
  if (left <= Duration{}) {
    return JobResult{false, "DeadlineExceeded", "Job was active longer than specified deadline"};
  }
  requeue_after(left);
  return std::nullopt;
}

std::optional<JobPlanner::JobResult> JobPlanner::evaluate_indexes() const {
  const std::int64_t failed = failed_indexes_.size();
  if (per_index_ && spec_.has_max_failed_indexes() && failed > spec_.max_failed_indexes()) {
    return JobResult{false, "MaxFailedIndexesExceeded",
                     "Job has exceeded the specified maximal number of failed indexes"};
  }
  if (failed > 0 && failed + succeeded_indexes_.size() >= completions_) {
    return JobResult{false, "FailedIndexes", "Job has failed indexes"};
  }
  auto met = match_success_policy(spec_.success_policy(), completions_, succeeded_indexes_);
  if (!met) return std::nullopt;
  return JobResult{true, "SuccessPolicy", std::move(*met)};
}

// Adjusts the number of active pods. One plan either creates or deletes pods.
void JobPlanner::manage_replicas() {
  const std::int64_t desired = suspended() ? 0 : desired_active();
  plan_.uncounted = surplus(desired);
  if (!plan_.uncounted.empty()) return mark_terminating(plan_.uncounted);
  const std::int64_t awaiting_termination = replaces_failed_only_ ? counts_.terminating : 0;
  const std::int64_t missing = desired - counts_.active - awaiting_termination;
  if (missing <= 0) return;
  const std::int64_t headroom = unscheduled_headroom(spec_, counts_.unscheduled);
  plan_.waits_for_scheduler = headroom == 0;
  if (headroom > 0) create_pods(std::min({missing, headroom, kBurst}));
}

std::int64_t JobPlanner::desired_active() const {
  const std::int64_t parallelism = spec_.has_parallelism() ? spec_.parallelism() : 1;
  // Without spec.completions, no pod is created after the first success, but the others may finish.
  if (completions_ < 0) return succeeded_ > 0 ? counts_.active : parallelism;
  return std::clamp<std::int64_t>(completions_ - succeeded_, 0, parallelism);
}

// The pods with an invalid or duplicate index, and as many others as exceed `desired`.
std::vector<PodPtr> JobPlanner::surplus(std::int64_t desired) const {
  std::vector<PodPtr> pods = pods_.with_invalid_or_duplicate_index(kBurst);
  const std::int64_t total = std::min(counts_.active - desired, kBurst);
  if (total <= std::ssize(pods)) return pods;
  const std::set<std::string> chosen = names_of(pods);
  for (PodPtr& pod : pods_.pods_to_delete(static_cast<std::size_t>(total))) {
    if (std::ssize(pods) < total && !chosen.contains(pod->name())) pods.push_back(std::move(pod));
  }
  return pods;
}

void JobPlanner::mark_terminating(std::span<const PodPtr> pods) {
  counts_.active -= std::ssize(pods);
  counts_.terminating += std::ssize(pods);
  counts_.ready -=
      std::ranges::count_if(pods, [](const PodPtr& pod) { return api::is_ready(*pod); });
}

void JobPlanner::create_pods(std::int64_t count) {
  const Duration left = remaining_backoff(plan_.failures, now_);
  if (!per_index_ && left > Duration{}) return requeue_after(left);
  if (indexed_) return create_indexed_pods(count);
  plan_.created.resize(static_cast<std::size_t>(count));
}

void JobPlanner::create_indexed_pods(std::int64_t count) {
  IndexSet taken = pods_.active_indexes();
  taken.insert(succeeded_indexes_);
  taken.insert(failed_indexes_);
  if (replaces_failed_only_) taken.insert(pods_.terminating_indexes());
  for (const std::int64_t index : taken.missing(static_cast<std::size_t>(count), completions_)) {
    const auto last = last_failed_.find(index);
    if (last != last_failed_.end()) {
      const JobPod& failed = *last->second;
      const Duration left =
          remaining_backoff({failures_at_index(failed) + 1, failed.finished}, now_);
      if (left > Duration{}) {
        requeue_after(left);
        continue;
      }
    }
    plan_.created.push_back(new_indexed_pod(index));
  }
}

NewJobPod JobPlanner::new_indexed_pod(std::int64_t index) const {
  const auto last = last_failed_.find(index);
  if (last == last_failed_.end()) return {index};
  NewJobPod pod{index, last->second->earlier_failures, last->second->earlier_ignored};
  ++(is_ignored(*last->second) ? pod.ignored_failures : pod.failures);
  return pod;
}

// Records finished pods in the status and plans to remove their finalizers. When the Job ends, that
// applies to all of its pods.
void JobPlanner::release_pods() {
  const bool release_all = job_.deleting() || result_;
  const std::set<std::string> scaled_down = names_of(plan_.uncounted);
  const auto is_last_failed = [this](const JobPod& pod) {
    const auto last = pod.index ? last_failed_.find(*pod.index) : last_failed_.end();
    return last != last_failed_.end() && last->second->pod == pod.pod;
  };
  for (const auto& [uid, pod] : release_all ? pods_.tracked() : pods_.finished()) {
    if (release_all ? scaled_down.contains(pod.pod->name()) : is_last_failed(pod)) continue;
    plan_.released.push_back(pod.pod);
    if (pod.valid && !uncounted_.contains(uid)) record_finished(pod);
    if (plan_.released.size() >= kMaxReleased) break;  // the rest in the next plan
  }
}

void JobPlanner::record_finished(const JobPod& pod) {
  if (pod.succeeded) {
    if (!indexed_) uncounted_succeeded_.push_back(pod.pod->uid());
  } else if (pod.failed || (result_ && !result_->success)) {
    // The running pods of a failed Job count as failed.
    const FailurePolicyMatch match = match_failure_policy(spec_.pod_failure_policy(), *pod.pod);
    if (match.action != FailurePolicyMatch::Action::ignore)
      uncounted_failed_.push_back(pod.pod->uid());
  }
}

void JobPlanner::record_suspension() {
  if (suspended() == (api::find_condition(*status_, "Suspended").status() == "True")) return;
  if (suspended()) {
    set_job_condition({"Suspended", "True", "JobSuspended", "Job suspended"});
    if (api::feature_enabled("MutableSchedulingDirectivesForSuspendedJobs"))
      status_.edit().clear_start_time();
  } else {
    set_job_condition({"Suspended", "False", "JobResumed", "Job resumed"});
    status_.edit().set_start_time(format_time(now_));
  }
}

void JobPlanner::compute_status() {
  const auto status = status_.edit();
  status.set_active(omit_empty(counts_.active + std::ssize(plan_.created)))
      .set_terminating(counts_.terminating)
      .set_ready(counts_.ready);
  if (indexed_) {
    status.set_completed_indexes(omit_empty(succeeded_indexes_.to_string()))
        .set_succeeded(omit_empty(succeeded_indexes_.size()));
    if (per_index_) status.set_failed_indexes(failed_indexes_.to_string());
  }
  const bool all_counted = uncounted_succeeded_.empty() && uncounted_failed_.empty();
  Document<batchv1::UncountedTerminatedPods> uncounted;
  uncounted.edit()
      .set_succeeded(omit_empty(std::move(uncounted_succeeded_)))
      .set_failed(omit_empty(std::move(uncounted_failed_)));
  status.set_uncounted_terminated_pods(std::move(uncounted));
  if (!result_) return;
  const char* interim = result_->success ? "SuccessCriteriaMet" : "FailureTarget";
  if (api::find_condition(*status_, interim).status() != "True") {
    set_job_condition({interim, "True", result_->reason, result_->message});
  }
  if (!all_counted || !plan_.released.empty() || counts_.terminating != 0) return;
  set_job_condition(
      {result_->success ? "Complete" : "Failed", "True", result_->reason, result_->message});
  if (result_->success) status.set_completion_time(format_time(now_));
}

void JobPlanner::set_job_condition(const api::ConditionUpdate& condition) {
  const std::string time = format_time(now_);
  Document<batchv1::JobCondition> next;
  next.edit()
      .set_type(condition.type)
      .set_status(condition.status)
      .set_last_probe_time(time)
      .set_last_transition_time(time)
      .set_reason(condition.reason)
      .set_message(condition.message);
  set_condition(status_.edit(), std::move(next));
}

}  // namespace

Document<corev1::Pod> job_pod(batchv1::Job job, const NewJobPod& planned) {
  Document<corev1::Pod> pod = pod_from_template(job, job.spec().template_());
  if (!has_job_finalizer(*pod)) pod.edit().metadata().finalizers().add(kJobFinalizer);
  if (!planned.index) return pod;
  const std::string number = fmt::to_string(*planned.index);
  const std::string tail = "-" + number + "-";
  const auto spec = pod.edit().spec();
  spec.set_hostname(job.name() + "-" + number);
  const std::string path = std::string("metadata.labels['") + kIndexLabel + "']";
  const auto is_index_variable = [](corev1::EnvVar env) { return env.name() == kIndexVariable; };
  for (const auto& list : {spec.init_containers(), spec.containers()}) {
    for (const auto container : list.items()) {
      if (std::ranges::any_of(container.view().env(), is_index_variable)) continue;
      container.env().add().set_name(kIndexVariable).value_from().field_ref().set_field_path(path);
    }
  }
  const auto metadata = pod.edit().metadata();
  metadata.set_generate_name(job.name().substr(0, kMaxPrefixLength - tail.size()) + tail);
  metadata.labels().set(kIndexLabel, number);
  const auto annotations = metadata.annotations();
  annotations.set(kIndexLabel, number);
  if (!job.spec().has_backoff_limit_per_index()) return pod;
  annotations.set(kFailureCount, fmt::to_string(planned.failures));
  if (planned.ignored_failures > 0)
    annotations.set(kIgnoredCount, fmt::to_string(planned.ignored_failures));
  return pod;
}

JobPlan plan_job(batchv1::Job job, const JobTally& pods, JobFailures failures, WallTime now) {
  JobPlanner planner(job, pods, failures, now);
  planner.change_pods();
  return planner.finish();
}

JobPlan plan_job_counts(batchv1::Job job, const JobTally& pods, JobFailures failures,
                        WallTime now) {
  return JobPlanner(job, pods, failures, now).finish();
}

}  // namespace skiff::controllers
