// Plans a Job's pod changes and status.
#include <set>

#include "batch/job_tally.hpp"
#include "burst.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kIndexVariable = "JOB_COMPLETION_INDEX";
constexpr std::size_t kMaxReleased = 500;     // at a time: their UIDs are 20 KB of status
constexpr std::int64_t kBurst = 500;          // pods made or deleted at a time
constexpr std::size_t kMaxPrefixLength = 58;  // of a generated name

// A pod seems to have ended in the future if the clock has been set back since, or its node's clock
// was wrong. A backoff from then would suspend the Job for as long as that error.
WallTime latest_plausible(WallTime now) {
  constexpr auto kMaxClockSkew = 5min;
  return now + kMaxClockSkew;
}

Value job_condition(std::string_view type, std::string_view status, std::string_view reason,
                    std::string_view message, WallTime now) {
  const std::string time = format_time(now);
  return Value::object({{"type", type},
                        {"status", status},
                        {"lastProbeTime", time},
                        {"lastTransitionTime", time},
                        {"reason", reason},
                        {"message", message}});
}

std::int64_t failures_at_index(const JobPod& pod) {
  return pod.earlier_failures + pod.earlier_ignored;
}

bool is_ignored(const JobPod& pod) { return pod.action == FailurePolicyMatch::Action::ignore; }

std::set<std::string> uids(const Value& list) {
  std::set<std::string> out;
  for (const Value& uid : list.items()) out.insert(uid.as_string());
  return out;
}

class JobPlanner {
 public:
  JobPlanner(const api::Object& job, const JobTally& pods, WallTime now);
  JobPlan run();

 private:
  // The Job's outcome. It is reported after the pods are stopped and counted.
  struct End {
    bool success;
    std::string reason;
    std::string message;
  };

  bool suspended() const { return spec_["suspend"].as_bool(); }
  void requeue_after(Duration after) {
    if (!plan_.requeue_after || after < *plan_.requeue_after) plan_.requeue_after = after;
  }

  void flush_uncounted();
  void tally();
  void tally_indexes();
  void find_waiting();
  std::optional<End> evaluate();
  std::optional<End> existing_outcome() const;
  std::optional<End> evaluate_limits();
  std::optional<End> evaluate_indexes() const;
  void manage_replicas();
  std::int64_t desired_active() const;
  std::vector<ObjectPtr> surplus(std::int64_t desired) const;
  void mark_terminating(std::span<const ObjectPtr> pods);
  void make(std::int64_t count);
  Duration remaining_backoff() const;
  void make_indexed(std::int64_t count);
  Value new_pod() const;
  Value new_indexed_pod(std::int64_t index) const;
  void collect();
  void count(const JobPod& pod);
  void record_suspension();
  void write_status();
  void write_end();

  const api::Object& job_;
  const Value& spec_;
  WallTime now_;
  const JobTally& pods_;
  bool indexed_;
  bool per_index_;
  bool replaces_failed_only_;
  std::int64_t completions_;  // -1: any success will do
  Value status_;
  Value uncounted_succeeded_ = Value::array();
  Value uncounted_failed_ = Value::array();
  std::set<std::string> known_;  // UIDs in the two lists
  JobTally::Counts counts_;      // after the deletions of this plan
  std::int64_t succeeded_ = 0;   // counted or not
  std::int64_t failed_ = 0;
  IndexSet counted_indexes_;
  IndexSet succeeded_indexes_;
  IndexSet failed_indexes_;
  // The last failed pod of an index, kept until its successor has taken over its count of failures.
  std::map<std::int64_t, const JobPod*> waiting_;
  std::optional<End> end_;
  JobPlan plan_;
};

JobPlanner::JobPlanner(const api::Object& job, const JobTally& pods, WallTime now)
    : job_(job),
      spec_(job["spec"]),
      now_(now),
      pods_(pods),
      indexed_(spec_["completionMode"].as_string() == "Indexed"),
      per_index_(indexed_ && !spec_["backoffLimitPerIndex"].is_null()),
      replaces_failed_only_(replaces_failed_only(spec_)),
      completions_(spec_["completions"].as_int(-1)),
      status_(job["status"]),
      counts_(pods.counts()) {
  if (!status_.is_object()) status_ = Value::object();
}

JobPlan JobPlanner::run() {
  flush_uncounted();
  tally();
  if (status_["startTime"].is_null() && !suspended()) status_.set("startTime", format_time(now_));
  end_ = evaluate();
  if (end_) {
    plan_.removed = pods_.any_active(kBurst);
    mark_terminating(plan_.removed);
  } else {
    if (!job_.deleting()) manage_replicas();
    const bool enough = completions_ < 0 ? succeeded_ > 0 : succeeded_ >= completions_;
    if (enough && counts_.active == 0 && plan_.created.empty()) {
      end_ = End{true, "CompletionsReached", "Reached expected number of succeeded pods"};
    } else if (!job_.deleting()) {
      record_suspension();
    }
  }
  collect();
  write_status();
  plan_.status = std::move(status_);
  return std::move(plan_);
}

// Pods that were noted as finished and have lost their finalizer since move to the counters.
void JobPlanner::flush_uncounted() {
  const Value& uncounted_pods = status_["uncountedTerminatedPods"];
  const auto settle = [&](const char* field, Value& keep) {
    std::int64_t settled = 0;
    for (const std::string& uid : uids(uncounted_pods[field])) {
      if (pods_.tracked().contains(uid)) {
        keep.push_back(uid);
        known_.insert(uid);
      } else {
        ++settled;
      }
    }
    return status_[field].as_int() + settled;
  };
  const std::int64_t all_succeeded = settle("succeeded", uncounted_succeeded_);
  const std::int64_t all_failed = settle("failed", uncounted_failed_);
  set_count(status_, "succeeded", all_succeeded);
  set_count(status_, "failed", all_failed);
}

void JobPlanner::tally() {
  succeeded_ = status_["succeeded"].as_int() + std::ssize(uncounted_succeeded_.items());
  failed_ = status_["failed"].as_int() + std::ssize(uncounted_failed_.items());
  for (const auto& [uid, pod] : pods_.finished()) {
    if (!pod.valid || known_.contains(uid)) continue;
    if (pod.succeeded) ++succeeded_;
    if (pod.failed && !is_ignored(pod)) ++failed_;
  }
  if (indexed_) tally_indexes();
}

void JobPlanner::tally_indexes() {
  counted_indexes_ = IndexSet::parse(status_["completedIndexes"].as_string(), completions_);
  succeeded_indexes_ = counted_indexes_;
  failed_indexes_ = IndexSet::parse(status_["failedIndexes"].as_string(), completions_);
  const std::int64_t limit = spec_["backoffLimitPerIndex"].as_int();
  for (const auto& [uid, pod] : pods_.finished()) {
    if (!pod.index) continue;
    if (pod.succeeded) succeeded_indexes_.insert(*pod.index);
    if (!per_index_ || !pod.failed) continue;
    const bool spent = !is_ignored(pod) && pod.earlier_failures >= limit;
    if (pod.action == FailurePolicyMatch::Action::fail_index || spent)
      failed_indexes_.insert(*pod.index);
  }
  succeeded_ = succeeded_indexes_.size();
  if (per_index_) find_waiting();
}

void JobPlanner::find_waiting() {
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
    const JobPod*& last = waiting_[index];
    if (last == nullptr || rank(*last) <= rank(pod)) last = &pod;
  }
}

// Decides whether the Job must finish. An earlier decision is final.
std::optional<JobPlanner::End> JobPlanner::evaluate() {
  if (auto end = existing_outcome()) return end;
  if (auto message = pods_.fatal_failure())
    return End{false, "PodFailurePolicy", std::move(*message)};
  if (auto end = evaluate_limits()) return end;
  return indexed_ ? evaluate_indexes() : std::nullopt;
}

std::optional<JobPlanner::End> JobPlanner::existing_outcome() const {
  for (const bool success : {true, false}) {
    const Value& c = api::find_condition(status_, success ? "SuccessCriteriaMet" : "FailureTarget");
    if (c["status"].as_string() != "True") continue;
    return End{success, c["reason"].as_string(), c["message"].as_string()};
  }
  return std::nullopt;
}

std::optional<JobPlanner::End> JobPlanner::evaluate_limits() {
  const std::int64_t limit = spec_["backoffLimit"].as_int(6);
  // Containers that are restarted in place do not appear as failed pods.
  const bool in_place = spec_["template"]["spec"]["restartPolicy"].as_string() == "OnFailure";
  const std::int64_t again = in_place ? counts_.restarts : 0;
  if (failed_ > limit || (again > 0 && again >= limit)) {
    return End{false, "BackoffLimitExceeded", "Job has reached the specified backoff limit"};
  }
  const Value& deadline = spec_["activeDeadlineSeconds"];
  const auto started = time_of(status_["startTime"]);
  if (deadline.is_null() || !started || suspended()) return std::nullopt;
  const Duration left = *started + clamped_seconds(deadline.as_int()) - now_;
  if (left <= Duration{}) {
    return End{false, "DeadlineExceeded", "Job was active longer than specified deadline"};
  }
  requeue_after(left);
  return std::nullopt;
}

std::optional<JobPlanner::End> JobPlanner::evaluate_indexes() const {
  const Value& limit = spec_["maxFailedIndexes"];
  const std::int64_t lost = failed_indexes_.size();
  if (per_index_ && !limit.is_null() && lost > limit.as_int()) {
    return End{false, "MaxFailedIndexesExceeded",
               "Job has exceeded the specified maximal number of failed indexes"};
  }
  if (lost > 0 && lost + succeeded_indexes_.size() >= completions_) {
    return End{false, "FailedIndexes", "Job has failed indexes"};
  }
  auto met = match_success_policy(spec_["successPolicy"], completions_, succeeded_indexes_);
  if (!met) return std::nullopt;
  return End{true, "SuccessPolicy", std::move(*met)};
}

// Adjusts the number of active pods. One plan either creates or deletes pods.
void JobPlanner::manage_replicas() {
  const std::int64_t desired = suspended() ? 0 : desired_active();
  plan_.uncounted = surplus(desired);
  if (!plan_.uncounted.empty()) return mark_terminating(plan_.uncounted);
  const std::int64_t awaiting_termination = replaces_failed_only_ ? counts_.terminating : 0;
  const std::int64_t missing = desired - counts_.active - awaiting_termination;
  if (missing <= 0) return;
  const std::int64_t headroom = unscheduled_headroom(job_.root(), counts_.unscheduled);
  plan_.waits_for_scheduler = headroom == 0;
  if (headroom > 0) make(std::min({missing, headroom, burst_size(spec_, kBurst)}));
}

std::int64_t JobPlanner::desired_active() const {
  const std::int64_t parallelism = spec_["parallelism"].as_int(1);
  // Without a number of completions the first success ends it: the others may finish.
  if (completions_ < 0) return succeeded_ > 0 ? counts_.active : parallelism;
  return std::clamp<std::int64_t>(completions_ - succeeded_, 0, parallelism);
}

// The misplaced pods, and as many others as exceed `desired`.
std::vector<ObjectPtr> JobPlanner::surplus(std::int64_t desired) const {
  std::vector<ObjectPtr> pods = pods_.misplaced(kBurst, now_);
  const std::int64_t total = std::min(counts_.active - desired, kBurst);
  if (total <= std::ssize(pods)) return pods;
  const std::set<ObjectPtr> misplaced(pods.begin(), pods.end());
  for (ObjectPtr& pod : pods_.pods_to_delete(static_cast<std::size_t>(total), now_)) {
    if (std::ssize(pods) < total && !misplaced.contains(pod)) pods.push_back(std::move(pod));
  }
  return pods;
}

void JobPlanner::mark_terminating(std::span<const ObjectPtr> pods) {
  counts_.active -= std::ssize(pods);
  counts_.terminating += std::ssize(pods);
  counts_.ready -=
      std::ranges::count_if(pods, [](const ObjectPtr& pod) { return api::is_ready(pod->root()); });
}

void JobPlanner::make(std::int64_t count) {
  if (!per_index_) {
    if (const Duration left = remaining_backoff(); left > Duration{}) return requeue_after(left);
  }
  if (indexed_) return make_indexed(count);
  plan_.created.assign(static_cast<std::size_t>(count), new_pod());
}

// The backoff is derived from the pods' failures since the last success, so it survives a restart.
Duration JobPlanner::remaining_backoff() const {
  constexpr std::int64_t kEnoughFailures = 32;  // for the longest backoff
  const auto newest = [this](const JobTally::Times& times) {
    return std::make_reverse_iterator(times.upper_bound(latest_plausible(now_)));
  };
  const auto last_success = newest(pods_.success_times());
  const WallTime success =
      last_success == pods_.success_times().rend() ? WallTime{} : last_success->first;
  const auto last = newest(pods_.failure_times());
  std::int64_t failures = 0;
  for (auto at = last;
       at != pods_.failure_times().rend() && at->first > success && failures < kEnoughFailures;
       ++at) {
    failures += at->second;
  }
  return failures == 0 ? Duration{} : last->first + failure_backoff(failures) - now_;
}

void JobPlanner::make_indexed(std::int64_t count) {
  IndexSet taken = pods_.active_indexes();
  taken.insert(succeeded_indexes_);
  taken.insert(failed_indexes_);
  if (replaces_failed_only_) taken.insert(pods_.terminating_indexes());
  for (const std::int64_t index : taken.missing(static_cast<std::size_t>(count), completions_)) {
    const auto last = waiting_.find(index);
    if (last != waiting_.end()) {
      const WallTime at = last->second->finished;
      const Duration left = at + failure_backoff(failures_at_index(*last->second) + 1) - now_;
      if (left > Duration{} && at <= latest_plausible(now_)) {
        requeue_after(left);
        continue;
      }
    }
    plan_.created.push_back(new_indexed_pod(index));
  }
}

Value JobPlanner::new_pod() const {
  Value pod = pod_from_template(job_, spec_["template"]);
  if (!has_job_finalizer(pod)) {
    pod.member("metadata").member("finalizers").push_back(kJobFinalizer);
  }
  return pod;
}

Value JobPlanner::new_indexed_pod(std::int64_t index) const {
  Value pod = new_pod();
  const std::string number = std::to_string(index);
  const std::string tail = "-" + number + "-";
  Value& meta = pod.member("metadata");
  meta.set("generateName", job_.name().substr(0, kMaxPrefixLength - tail.size()) + tail);
  meta.member("labels").set(kIndexLabel, number);
  Value& annotations = meta.member("annotations");
  annotations.set(kIndexLabel, number);
  Value& spec = pod.member("spec");
  spec.set("hostname", job_.name() + "-" + number);
  const std::string path = std::string("metadata.labels['") + kIndexLabel + "']";
  const Value variable = Value::object(
      {{"name", kIndexVariable},
       {"valueFrom", Value::object({{"fieldRef", Value::object({{"fieldPath", path}})}})}});
  for (const char* list : {"initContainers", "containers"}) {
    if (spec[list].empty()) continue;
    for (Value& container : spec.member(list).mutable_items()) {
      const bool given = std::ranges::any_of(container["env"].items(), [](const Value& e) {
        return e["name"].as_string() == kIndexVariable;
      });
      if (!given) container.member("env").push_back(variable);
    }
  }
  if (!per_index_) return pod;
  std::int64_t failures = 0;
  std::int64_t ignored = 0;
  if (const auto last = waiting_.find(index); last != waiting_.end()) {
    failures = last->second->earlier_failures;
    ignored = last->second->earlier_ignored;
    ++(is_ignored(*last->second) ? ignored : failures);
  }
  annotations.set(kFailureCount, std::to_string(failures));
  if (ignored > 0) annotations.set(kIgnoredCount, std::to_string(ignored));
  return pod;
}

// Records finished pods in the status and removes their finalizers. When the Job ends, that applies
// to all of its pods.
void JobPlanner::collect() {
  const bool all = job_.deleting() || end_;
  const std::set<ObjectPtr> scaled_down(plan_.uncounted.begin(), plan_.uncounted.end());
  const auto is_waiting = [this](const JobPod& pod) {
    const auto last = pod.index ? waiting_.find(*pod.index) : waiting_.end();
    return last != waiting_.end() && last->second->pod == pod.pod;
  };
  for (const auto& [uid, pod] : all ? pods_.tracked() : pods_.finished()) {
    if (all ? scaled_down.contains(pod.pod) : is_waiting(pod)) continue;
    plan_.released.push_back(pod.pod);
    if (pod.valid && !known_.contains(uid)) count(pod);
    if (plan_.released.size() >= kMaxReleased) break;  // the others next time
  }
}

void JobPlanner::count(const JobPod& pod) {
  if (pod.succeeded && indexed_) {
    counted_indexes_.insert(*pod.index);  // an index cannot be counted twice
  } else if (pod.succeeded) {
    uncounted_succeeded_.push_back(pod.pod->uid());
  } else if (pod.failed || (end_ && !end_->success)) {
    // When the Job has failed, so have all that were running.
    const FailurePolicyMatch match =
        match_failure_policy(spec_["podFailurePolicy"], pod.pod->root());
    if (match.action != FailurePolicyMatch::Action::ignore)
      uncounted_failed_.push_back(pod.pod->uid());
  }
}

void JobPlanner::record_suspension() {
  const Value& present = api::find_condition(status_, "Suspended");
  if (suspended() == (present["status"].as_string() == "True")) return;
  if (suspended()) {
    set_condition(status_,
                  job_condition("Suspended", "True", "JobSuspended", "Job suspended", now_));
    status_.erase("startTime");
    return;
  }
  set_condition(status_, job_condition("Suspended", "False", "JobResumed", "Job resumed", now_));
  status_.set("startTime", format_time(now_));
}

void JobPlanner::write_status() {
  set_count(status_, "active", counts_.active + std::ssize(plan_.created));
  status_.set("terminating", counts_.terminating);
  status_.set("ready", counts_.ready);
  if (indexed_) {
    if (counted_indexes_.empty()) {
      status_.erase("completedIndexes");
    } else {
      status_.set("completedIndexes", counted_indexes_.to_string());
    }
    set_count(status_, "succeeded", counted_indexes_.size());
    if (per_index_) status_.set("failedIndexes", failed_indexes_.to_string());
  }
  const bool all_counted = uncounted_succeeded_.empty() && uncounted_failed_.empty();
  Value uncounted = Value::object();
  if (!uncounted_succeeded_.empty()) uncounted.set("succeeded", std::move(uncounted_succeeded_));
  if (!uncounted_failed_.empty()) uncounted.set("failed", std::move(uncounted_failed_));
  status_.set("uncountedTerminatedPods", std::move(uncounted));
  if (!end_) return;
  const char* interim = end_->success ? "SuccessCriteriaMet" : "FailureTarget";
  if (api::find_condition(status_, interim).is_null()) {
    set_condition(status_, job_condition(interim, "True", end_->reason, end_->message, now_));
  }
  if (all_counted && plan_.released.empty() && counts_.terminating == 0) write_end();
}

void JobPlanner::write_end() {
  const char* type = end_->success ? "Complete" : "Failed";
  set_condition(status_, job_condition(type, "True", end_->reason, end_->message, now_));
  if (end_->success) status_.set("completionTime", format_time(now_));
}

}  // namespace

JobPlan plan_job(const api::Object& job, const JobTally& pods, WallTime now) {
  return JobPlanner(job, pods, now).run();
}

}  // namespace skiff::controllers
