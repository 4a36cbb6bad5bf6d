// The Job controller: runs pods to completion.
#include "batch/job.hpp"

#include "batch/job_cache.hpp"
#include "batch/job_tally.hpp"
#include "burst.hpp"
#include "pod_control.hpp"
#include "writes.hpp"

namespace skiff::controllers {
namespace {

constexpr Duration kMaxJobRetryDelay = 1min;

// A patch, because an update would often conflict with the kubelet's.
Task<Result<void>> remove_job_finalizers(client::Client* client, CachedResource<corev1::Pod> cache,
                                         std::vector<PodPtr> pods, Outcome* outcome) {
  std::vector<Write> writes;
  for (const PodPtr& pod : pods) {
    if (!has_job_finalizer(*pod)) continue;
    Write& write = writes.emplace_back();
    write.type = Write::Type::patch;
    write.ref = cache.ref().at(pod->key());
    write.patch_type = api::PatchType::strategic;
    const auto metadata = api::edit<corev1::Pod>(write.object).metadata().set_uid(pod->uid());
    metadata.json().set("$deleteFromPrimitiveList/finalizers", Value::array({kJobFinalizer}));
  }
  const auto results = co_await write_in_batches(client, std::move(writes));
  Result<void> overall;
  for (const auto& result : results) {
    if (result) outcome->wrote(cache.untyped(), **result);
    if (!result && result.error().code != Code::not_found) overall = result.error();
  }
  co_return overall;
}

// Removes the tracking finalizer from pods whose Job is gone or finished, so that they can be
// deleted. Its keys are pods.
class OrphanPodController final : public LoopController {
 public:
  explicit OrphanPodController(Context context) : LoopController(context, "job-stray-pods") {
    index_by_controller(pods_.untyped());
    reconciles<corev1::Pod>(when::matches([this](auto pod) { return is_orphan(pod); }));
    const auto tracked_pods = [this](batchv1::Job job) {
      auto pods = pods_.by_index(kByController, job.uid());
      std::erase_if(pods, [](const PodPtr& pod) { return !has_job_finalizer(*pod); });
      return pods;
    };
    watches(jobs_, tracked_pods,
            [](auto, auto job) { return !job.is_set() || finished_condition(job).is_set(); });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const PodPtr pod = pods_.get(key);
    if (!pod || !is_orphan(*pod)) co_return outcome;
    SKIFF_CO_CHECK(co_await remove_job_finalizers(context_.client, pods_,
                                                  std::vector<PodPtr>(1, pod), &outcome));
    co_return outcome;
  }

 private:
  bool is_orphan(corev1::Pod pod) const {
    if (!has_job_finalizer(pod)) return false;
    const metav1::OwnerReference owner = api::controller_of(pod);
    if (!owner.is_set()) return true;
    if (owner.kind() != "Job" || owner.api_version() != "batch/v1") return false;
    const Ptr<batchv1::Job> job = jobs_.get(pod.ns(), owner.name());
    if (!job || job->uid() != owner.uid()) return true;
    return !managed_externally(*job) && finished_condition(*job).is_set();
  }

  CachedResource<batchv1::Job> jobs_ = cached_jobs(context_);
  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
};

class JobController final : public LoopController {
 public:
  explicit JobController(Context context) : LoopController(context, "job") {
    index_on_arrival(jobs_.untyped());
    pods_.reconciles_owners();
  }

  void start(TaskGroup& group) override {
    LoopController::start(group);
    orphans_.start(group);
  }
  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  Task<Result<Outcome>> delete_if_expired(Ptr<batchv1::Job> job);
  Task<Result<void>> change_pods(Ptr<batchv1::Job> job, JobPlan* plan, Outcome* outcome);
  Task<Result<void>> store_counts(Ptr<batchv1::Job> job, JobPlan plan, Outcome* outcome);
  void report(batchv1::Job job, batchv1::JobStatus status) const;

  CachedResource<batchv1::Job> jobs_ = cached_jobs(context_);
  ControllerRefManager<corev1::Pod> pods_{*this, jobs_, kMaxStatusDelay, kJobFinalizer};
  PodControl control_{context_};
  OwnerTallies<JobTally> tallies_{*this, jobs_, pods_};
  std::map<NamespacedName, std::pair<std::string, JobFailures>> failures_;  // with the Job's UID
  OrphanPodController orphans_{context_};
};

Task<Result<Outcome>> JobController::reconcile(NamespacedName key) {
  const Ptr<batchv1::Job> job = jobs_.get(key);
  Outcome outcome;
  const bool ended = job && finished_condition(*job).is_set();
  if (!job || ended || managed_externally(*job)) {
    tallies_.erase(key);
    failures_.erase(key);
    if (!ended) co_return outcome;
    co_return co_await delete_if_expired(job);
  }
  SKIFF_CO_TRY(const auto tally, co_await tallies_.claim_pods(job, &outcome));
  tallies_.examined().add(tally->finished().size());
  const auto& [uid, recorded] = failures_[key];
  const JobFailures failures = uid == job->uid() ? recorded : JobFailures();
  JobPlan plan = plan_job(*job, *tally, failures, now());
  if (plan.waits_for_scheduler) event(*job, "Warning", kUnscheduledReason, kUnscheduledMessage);
  outcome.requeue_after = plan.requeue_after;
  outcome.pending = true;
  const auto changed = co_await change_pods(job, &plan, &outcome);
  if (!changed) plan = plan_job_counts(*job, *tally, failures, now());
  const auto stored = co_await store_counts(job, std::move(plan), &outcome);
  if (changed && stored) co_return outcome;
  outcome.retry = (changed ? stored : changed).error();
  keep_earliest(outcome.requeue_after, kMaxJobRetryDelay);
  co_return outcome;
}

// Deletes a finished Job once ttlSecondsAfterFinished has passed.
Task<Result<Outcome>> JobController::delete_if_expired(Ptr<batchv1::Job> job) {
  Outcome outcome;
  if (!job->spec().has_ttl_seconds_after_finished() || job->deleting()) co_return outcome;
  const WallTime ended = time_of(finished_condition(*job).last_transition_time()).value_or(now());
  const Duration left =
      ended + std::chrono::seconds(job->spec().ttl_seconds_after_finished()) - now();
  if (left > Duration{}) {
    outcome.requeue_after = left;
    co_return outcome;
  }
  client::DeleteOptions options;
  options.propagation_policy = "Foreground";
  // The precondition protects a Job whose TTL was just extended.
  options.resource_version = job->resource_version();
  SKIFF_CO_CHECK(co_await jobs_.remove(job, &outcome, options));
  co_return outcome;
}

Task<Result<void>> JobController::change_pods(Ptr<batchv1::Job> job, JobPlan* plan,
                                              Outcome* outcome) {
  SKIFF_CO_CHECK(
      co_await remove_job_finalizers(context_.client, pods_.resource(), plan->uncounted, outcome));
  SKIFF_CO_CHECK(co_await control_.remove(*job, std::move(plan->uncounted), outcome));
  SKIFF_CO_CHECK(co_await control_.remove(*job, std::move(plan->removed), outcome));
  const auto build = [&](std::size_t i) { return job_pod(*job, plan->created[i]); };
  co_return co_await control_.create(*job, plan->created.size(), build, outcome);
}

Task<Result<void>> JobController::store_counts(Ptr<batchv1::Job> job, JobPlan plan,
                                               Outcome* outcome) {
  SKIFF_CO_CHECK(co_await jobs_.store_status(job, plan.status, outcome));
  failures_[job->key()] = {job->uid(), plan.failures};
  report(*job, *plan.status);
  co_return co_await remove_job_finalizers(context_.client, pods_.resource(), plan.released,
                                           outcome);
}

// Records Events for status transitions.
void JobController::report(batchv1::Job job, batchv1::JobStatus status) const {
  const auto became = [&](const char* type, const char* to) {
    const auto before = api::find_condition(job.status(), type);
    const auto after = api::find_condition(status, type);
    return after.status() == to && before.status() != after.status();
  };
  if (became("Suspended", "True")) event(job, "Normal", "Suspended", "Job suspended");
  if (became("Suspended", "False")) event(job, "Normal", "Resumed", "Job resumed");
  if (became("Complete", "True")) {
    if (job.spec().has_completions() && status.succeeded() > job.spec().completions()) {
      event(job, "Warning", "TooManySucceededPods",
            "Too many succeeded pods running after completion count reached");
    }
    event(job, "Normal", "Completed", "Job completed");
  }
  if (became("Failed", "True")) {
    const auto failed = api::find_condition(status, "Failed");
    event(job, "Warning", failed.reason(), failed.message());
  }
}

}  // namespace

std::unique_ptr<Controller> make_job(Context context, const Options&) {
  return std::make_unique<JobController>(context);
}

}  // namespace skiff::controllers
