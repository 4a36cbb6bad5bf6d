// Plans a Job's pod changes and status.
#include <set>

#include "apps/replica_set.hpp"
#include "batch/job.hpp"
#include "burst.hpp"
#include "skiff/base/text.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kIndexLabel = "batch.kubernetes.io/job-completion-index";
constexpr const char* kFailureCount = "batch.kubernetes.io/job-index-failure-count";
constexpr const char* kIgnoredCount = "batch.kubernetes.io/job-index-ignored-failure-count";
constexpr const char* kIndexVariable = "JOB_COMPLETION_INDEX";
constexpr std::size_t kMaxReleased = 500;     // at a time: their UIDs are 20 KB of status
constexpr std::int64_t kBurst = 500;          // pods made or deleted at a time
constexpr std::size_t kMaxPrefixLength = 58;  // of a generated name

// A pod seems to have ended in the future if the clock has been set back since, or its node's clock
// was wrong. A backoff from then would suspend the Job for as long as that error.
bool is_in_future(WallTime time, WallTime now) {
  constexpr Duration kMaxClockSkew = 5min;
  return time > now + kMaxClockSkew;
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

std::optional<std::int64_t> index_of(const api::Object& pod) {
  const auto index = parse_integer(pod.annotations()[kIndexLabel].as_string());
  return index && *index >= 0 ? index : std::nullopt;
}

std::int64_t number_in(const api::Object& pod, const char* annotation) {
  return std::max<std::int64_t>(
      0, parse_integer(pod.annotations()[annotation].as_string()).value_or(0));
}
std::int64_t failures_at_index(const api::Object& pod) {
  return number_in(pod, kFailureCount) + number_in(pod, kIgnoredCount);
}

std::set<std::string> uids(const Value& list) {
  std::set<std::string> out;
  for (const Value& uid : list.items()) out.insert(uid.as_string());
  return out;
}

bool succeeded(const api::Object& pod) { return pod["status"]["phase"].as_string() == "Succeeded"; }

class JobPlanner {
 public:
  JobPlanner(const api::Object& job, std::vector<ObjectPtr> pods, WallTime now);
  JobPlan run();

 private:
  // The Job's outcome. It is reported after the pods are stopped and counted.
  struct End {
    bool success;
    std::string reason;
    std::string message;
  };

  bool suspended() const { return spec_["suspend"].as_bool(); }
  bool valid_index(const api::Object& pod) const {
    const auto index = index_of(pod);
    return !indexed_ || (index && *index < completions_);
  }
  // A pod that is being deleted has failed already, unless its replacement waits for its end.
  bool failed(const api::Object& pod) const {
    const std::string& phase = pod["status"]["phase"].as_string();
    return phase == "Failed" || (!replaces_failed_only_ && pod.deleting() && phase != "Succeeded");
  }
  FailurePolicyMatch verdict(const api::Object& pod) const {
    return match_failure_policy(spec_["podFailurePolicy"], pod.root());
  }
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
  std::int64_t restarts() const;
  void manage_replicas();
  std::int64_t desired_active() const;
  std::vector<ObjectPtr> misplaced();
  void make(std::int64_t count);
  Duration remaining_backoff() const;
  void make_indexed(std::int64_t count);
  Value new_pod() const;
  Value new_indexed_pod(std::int64_t index) const;
  void collect();
  bool collectable(const ObjectPtr& pod) const;
  void count(const api::Object& pod);
  void record_suspension();
  void write_status();
  void write_end();

  const api::Object& job_;
  const Value& spec_;
  WallTime now_;
  std::vector<ObjectPtr> pods_;
  bool indexed_;
  bool per_index_;
  bool replaces_failed_only_;
  std::int64_t completions_;  // -1: any success will do
  Value status_;
  Value uncounted_succeeded_ = Value::array();
  Value uncounted_failed_ = Value::array();
  std::set<std::string> known_;  // UIDs in the two lists
  std::vector<ObjectPtr> active_;
  std::int64_t terminating_ = 0;
  std::int64_t succeeded_ = 0;  // counted or not
  std::int64_t failed_ = 0;
  IndexSet counted_indexes_;
  IndexSet succeeded_indexes_;
  IndexSet failed_indexes_;
  IndexSet active_indexes_;
  // The last failed pod of an index, kept until its successor has taken over its count of failures.
  std::map<std::int64_t, ObjectPtr> waiting_;
  std::optional<End> end_;
  JobPlan plan_;
};

JobPlanner::JobPlanner(const api::Object& job, std::vector<ObjectPtr> pods, WallTime now)
    : job_(job),
      spec_(job["spec"]),
      now_(now),
      pods_(std::move(pods)),
      indexed_(spec_["completionMode"].as_string() == "Indexed"),
      per_index_(indexed_ && !spec_["backoffLimitPerIndex"].is_null()),
      replaces_failed_only_(spec_["podReplacementPolicy"].as_string() == "Failed" ||
                            spec_["podFailurePolicy"].is_object()),
      completions_(spec_["completions"].as_int(-1)),
      status_(job["status"]) {
  if (!status_.is_object()) status_ = Value::object();
  for (const ObjectPtr& pod : pods_) {
    if (pod_active(pod->root())) active_.push_back(pod);
    if (pod_terminating(pod->root())) ++terminating_;
  }
}

JobPlan JobPlanner::run() {
  flush_uncounted();
  tally();
  if (status_["startTime"].is_null() && !suspended()) status_.set("startTime", format_time(now_));
  end_ = evaluate();
  if (end_) {
    terminating_ += std::ssize(active_);
    plan_.removed = std::exchange(active_, {});
  } else {
    if (!job_.deleting()) manage_replicas();
    const bool enough = completions_ < 0 ? succeeded_ > 0 : succeeded_ >= completions_;
    if (enough && active_.empty() && plan_.created.empty()) {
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
  std::set<std::string> held;
  for (const ObjectPtr& pod : pods_) {
    if (has_job_finalizer(pod->root())) held.insert(pod->uid());
  }
  const Value& noted = status_["uncountedTerminatedPods"];
  const auto settle = [&](const char* field, Value& keep) {
    std::int64_t settled = 0;
    for (const std::string& uid : uids(noted[field])) {
      if (held.contains(uid)) {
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
  for (const ObjectPtr& pod : pods_) {
    const bool fresh = has_job_finalizer(pod->root()) && !known_.contains(pod->uid());
    if (!fresh || !valid_index(*pod)) continue;
    if (succeeded(*pod)) ++succeeded_;
    if (failed(*pod) && verdict(*pod).action != FailurePolicyMatch::Action::ignore) ++failed_;
  }
  if (indexed_) tally_indexes();
}

void JobPlanner::tally_indexes() {
  counted_indexes_ = IndexSet::parse(status_["completedIndexes"].as_string(), completions_);
  succeeded_indexes_ = counted_indexes_;
  failed_indexes_ = IndexSet::parse(status_["failedIndexes"].as_string(), completions_);
  for (const ObjectPtr& pod : active_) {
    if (const auto index = index_of(*pod)) active_indexes_.insert(*index);
  }
  const std::int64_t limit = spec_["backoffLimitPerIndex"].as_int();
  for (const ObjectPtr& pod : pods_) {
    if (!has_job_finalizer(pod->root()) || !valid_index(*pod)) continue;
    const std::int64_t index = *index_of(*pod);
    if (succeeded(*pod)) succeeded_indexes_.insert(index);
    if (!per_index_ || !failed(*pod)) continue;
    using enum FailurePolicyMatch::Action;
    const auto action = verdict(*pod).action;
    const bool spent = action != ignore && number_in(*pod, kFailureCount) >= limit;
    if (action == fail_index || spent) failed_indexes_.insert(index);
  }
  succeeded_ = succeeded_indexes_.size();
  if (per_index_) find_waiting();
}

void JobPlanner::find_waiting() {
  const auto rank = [](const api::Object& pod) {
    return std::pair(failures_at_index(pod), finished_at(pod.root()));
  };
  for (const ObjectPtr& pod : pods_) {
    if (!has_job_finalizer(pod->root()) || !valid_index(*pod) || !failed(*pod)) continue;
    const std::int64_t index = *index_of(*pod);
    if (succeeded_indexes_.contains(index) || failed_indexes_.contains(index) ||
        active_indexes_.contains(index)) {
      continue;
    }
    ObjectPtr& last = waiting_[index];
    if (!last || rank(*last) <= rank(*pod)) last = pod;
  }
}

// Decides whether the Job must finish. An earlier decision is final.
std::optional<JobPlanner::End> JobPlanner::evaluate() {
  if (auto end = existing_outcome()) return end;
  for (const ObjectPtr& pod : pods_) {
    if (!failed(*pod)) continue;
    FailurePolicyMatch v = verdict(*pod);
    if (v.action == FailurePolicyMatch::Action::fail_job) {
      return End{false, "PodFailurePolicy", std::move(v.message)};
    }
  }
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
  const std::int64_t again = restarts();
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

// Counts in-place container restarts, which do not appear as failed pods.
std::int64_t JobPlanner::restarts() const {
  if (spec_["template"]["spec"]["restartPolicy"].as_string() != "OnFailure") return 0;
  std::int64_t sum = 0;
  for (const ObjectPtr& pod : pods_) {
    if (api::is_pod_terminal(pod->root())) continue;
    for (const char* list : {"initContainerStatuses", "containerStatuses"}) {
      for (const Value& c : (*pod)["status"][list].items()) sum += c["restartCount"].as_int();
    }
  }
  return sum;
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
  std::vector<ObjectPtr> surplus = misplaced();
  const std::int64_t more = std::ssize(active_) - desired;
  if (more > 0) {
    auto victims = pods_to_delete(active_, static_cast<std::size_t>(more), {}, now_);
    surplus.insert(surplus.end(), victims.begin(), victims.end());
  }
  if (!surplus.empty()) {
    if (std::ssize(surplus) > kBurst) surplus.resize(kBurst);
    std::erase_if(active_, [&](const ObjectPtr& pod) {
      return std::ranges::find(surplus, pod) != surplus.end();
    });
    terminating_ += std::ssize(surplus);
    plan_.uncounted = std::move(surplus);
    return;
  }
  const std::int64_t away = replaces_failed_only_ ? terminating_ : 0;
  const std::int64_t missing = desired - std::ssize(active_) - away;
  if (missing <= 0) return;
  const std::int64_t headroom = unscheduled_headroom(job_.root(), active_);
  plan_.waits_for_scheduler = headroom == 0;
  if (headroom > 0) make(std::min({missing, headroom, burst_size(spec_, kBurst)}));
}

std::int64_t JobPlanner::desired_active() const {
  const std::int64_t parallelism = spec_["parallelism"].as_int(1);
  // Without a number of completions the first success ends it: the others may finish.
  if (completions_ < 0) return succeeded_ > 0 ? std::ssize(active_) : parallelism;
  return std::clamp<std::int64_t>(completions_ - succeeded_, 0, parallelism);
}

// Takes active pods out whose index is none, or has another pod already.
std::vector<ObjectPtr> JobPlanner::misplaced() {
  std::vector<ObjectPtr> out;
  if (!indexed_) return out;
  std::map<std::int64_t, std::vector<ObjectPtr>> at;
  for (ObjectPtr& pod : active_) {
    valid_index(*pod) ? at[*index_of(*pod)].push_back(pod) : out.push_back(pod);
  }
  for (auto& [index, pods] : at) {
    if (pods.size() < 2) continue;
    const std::size_t others = pods.size() - 1;
    for (ObjectPtr& pod : pods_to_delete(std::move(pods), others, {}, now_)) out.push_back(pod);
  }
  std::erase_if(active_,
                [&](const ObjectPtr& pod) { return std::ranges::find(out, pod) != out.end(); });
  return out;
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
  WallTime success{};
  WallTime last{};
  for (const ObjectPtr& pod : pods_) {
    if (!succeeded(*pod)) continue;
    const WallTime at = finished_at(pod->root());
    if (!is_in_future(at, now_)) success = std::max(success, at);
  }
  std::int64_t failures = 0;
  for (const ObjectPtr& pod : pods_) {
    if (!failed(*pod)) continue;
    const WallTime at = finished_at(pod->root());
    if (at <= success || is_in_future(at, now_)) continue;
    ++failures;
    last = std::max(last, at);
  }
  return failures == 0 ? Duration{} : last + failure_backoff(failures) - now_;
}

void JobPlanner::make_indexed(std::int64_t count) {
  IndexSet taken = active_indexes_;
  taken.insert(succeeded_indexes_);
  taken.insert(failed_indexes_);
  if (replaces_failed_only_) {
    for (const ObjectPtr& pod : pods_) {
      const auto index = index_of(*pod);
      if (index && pod_terminating(pod->root())) taken.insert(*index);
    }
  }
  for (const std::int64_t index : taken.missing(static_cast<std::size_t>(count), completions_)) {
    const auto last = waiting_.find(index);
    if (last != waiting_.end()) {
      const WallTime at = finished_at(last->second->root());
      const Duration left = at + failure_backoff(failures_at_index(*last->second) + 1) - now_;
      if (left > Duration{} && !is_in_future(at, now_)) {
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
    failures = number_in(*last->second, kFailureCount);
    ignored = number_in(*last->second, kIgnoredCount);
    const bool counts = verdict(*last->second).action != FailurePolicyMatch::Action::ignore;
    ++(counts ? failures : ignored);
  }
  annotations.set(kFailureCount, std::to_string(failures));
  if (ignored > 0) annotations.set(kIgnoredCount, std::to_string(ignored));
  return pod;
}

// Notes finished pods in the status and lets them go.
void JobPlanner::collect() {
  for (const ObjectPtr& pod : pods_) {
    if (!has_job_finalizer(pod->root()) || !collectable(pod)) continue;
    plan_.released.push_back(pod);
    if (!known_.contains(pod->uid())) count(*pod);
    if (plan_.released.size() >= kMaxReleased) break;  // the others next time
  }
}

bool JobPlanner::collectable(const ObjectPtr& pod) const {
  if (std::ranges::find(plan_.uncounted, pod) != plan_.uncounted.end()) return false;
  if (job_.deleting() || end_ || succeeded(*pod)) return true;
  if (!failed(*pod)) return false;
  const auto index = index_of(*pod);
  const auto last = index ? waiting_.find(*index) : waiting_.end();
  return last == waiting_.end() || last->second != pod;
}

void JobPlanner::count(const api::Object& pod) {
  if (succeeded(pod)) {
    if (indexed_) {
      if (valid_index(pod)) counted_indexes_.insert(*index_of(pod));
      return;  // an index cannot be counted twice
    }
    uncounted_succeeded_.push_back(pod.uid());
  } else if (failed(pod) || (end_ && !end_->success)) {
    // When the job has failed, so have all that were running.
    if (!valid_index(pod) || verdict(pod).action == FailurePolicyMatch::Action::ignore) return;
    uncounted_failed_.push_back(pod.uid());
  } else {
    return;
  }
  known_.insert(pod.uid());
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
  const auto ready = std::ranges::count_if(
      active_, [](const ObjectPtr& pod) { return api::is_ready(pod->root()); });
  set_count(status_, "active", std::ssize(active_) + std::ssize(plan_.created));
  status_.set("terminating", terminating_);
  status_.set("ready", static_cast<std::int64_t>(ready));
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
  if (all_counted && plan_.released.empty() && terminating_ == 0) write_end();
}

void JobPlanner::write_end() {
  const char* type = end_->success ? "Complete" : "Failed";
  set_condition(status_, job_condition(type, "True", end_->reason, end_->message, now_));
  if (end_->success) status_.set("completionTime", format_time(now_));
}

}  // namespace

JobPlan plan_job(const api::Object& job, std::vector<ObjectPtr> pods, WallTime now) {
  return JobPlanner(job, std::move(pods), now).run();
}

}  // namespace skiff::controllers
