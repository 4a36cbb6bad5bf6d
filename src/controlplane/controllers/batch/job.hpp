// The pure part of the Job controller, which creates pods until enough of them have succeeded.
// Semantics as upstream's (KEP-2307 counting by finalizers, KEP-2214 indexed, KEP-2232 suspend,
// KEP-3329 failure policy, KEP-3850 back-off per index, KEP-3939 replacement policy, KEP-3998
// success policy).
//
// No finished pod is lost or counted twice, even if the controller crashes: a pod keeps a finalizer
// until status.uncountedTerminatedPods (or completedIndexes) names it, and moves from there to the
// counters once the finalizer is gone.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "index_set.hpp"
#include "objects.hpp"
#include "skiff/api/editors/batch.hpp"

namespace skiff::controllers {

namespace batchv1 = api::batchv1;

inline constexpr const char* kJobFinalizer = "batch.kubernetes.io/job-tracking";

// The result of applying a Job's podFailurePolicy to a failed pod.
struct FailurePolicyMatch {
  enum class Action : std::uint8_t { count, ignore, fail_index, fail_job };
  Action action = Action::count;
  std::string message;  // fail_job: why
};
FailurePolicyMatch match_failure_policy(batchv1::PodFailurePolicy policy, corev1::Pod pod);

// The message of the rule of a Job's successPolicy that is met, if any.
std::optional<std::string> match_success_policy(batchv1::SuccessPolicy policy,
                                                std::int64_t completions,
                                                const IndexSet& succeeded);

// When a finished (or deleted) pod ended.
WallTime finished_at(corev1::Pod pod);

// How long after the last of `failures` failures in a row the next pod has to wait: 10 s, doubling
// up to 10 min.
Duration failure_backoff(std::int64_t failures);

// The true Complete or Failed condition. Not set while the Job is unfinished.
batchv1::JobCondition finished_condition(batchv1::Job job);

// The pods of a Job that failed since its last success, including those that are gone. As upstream,
// it is kept in memory only.
struct JobFailures {
  std::int64_t count = 0;
  WallTime last{};
};

// What distinguishes a pod to be created from the Job's other pods.
struct NewJobPod {
  std::optional<std::int64_t> index;
  // Of the earlier pods of that index, with backoffLimitPerIndex.
  std::int64_t failures = 0;
  std::int64_t ignored_failures = 0;
};
Document<corev1::Pod> job_pod(batchv1::Job job, const NewJobPod& planned);

struct JobPlan {
  // In the order to be carried out. `uncounted` pods lose their finalizer before they are deleted,
  // so that a scale-down is no failure; `removed` ones are deleted as they are.
  std::vector<PodPtr> uncounted;
  std::vector<PodPtr> removed;
  std::vector<NewJobPod> created;
  bool waits_for_scheduler = false;     // see unscheduled_headroom()
  Document<batchv1::JobStatus> status;  // equal to the current one if nothing changed
  std::vector<PodPtr> released;         // finalizers to remove once the status is written
  JobFailures failures;                 // for the next plan, once the status is written
  std::optional<Duration> requeue_after;
};

class JobTally;

// `pods` must apply to `job`. Must not be called for a finished Job.
JobPlan plan_job(batchv1::Job job, const JobTally& pods, JobFailures failures, WallTime now);
// For when that plan's pod changes fail: only counts the pods, and does not finish the Job.
JobPlan plan_job_counts(batchv1::Job job, const JobTally& pods, JobFailures failures, WallTime now);

inline bool has_job_finalizer(corev1::Pod pod) { return pod.has_finalizer(kJobFinalizer); }

}  // namespace skiff::controllers
