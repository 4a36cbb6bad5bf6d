// Totals over the pods of one Job, so that a plan examines only those that it has yet to count.
#pragma once

#include <map>
#include <set>

#include "apps/replica_set.hpp"
#include "batch/job.hpp"
#include "owner_tally.hpp"

namespace skiff::controllers {

inline constexpr const char* kIndexLabel = "batch.kubernetes.io/job-completion-index";
inline constexpr const char* kFailureCount = "batch.kubernetes.io/job-index-failure-count";
inline constexpr const char* kIgnoredCount = "batch.kubernetes.io/job-index-ignored-failure-count";

// The fields of a pod that decide how its Job counts it.
struct JobPod {
  PodPtr pod;
  std::optional<std::int64_t> index;  // only in an indexed Job, and below its completions
  bool valid = false;                 // it has an index, or the Job is not indexed
  bool succeeded = false;
  bool failed = false;  // also while it terminates, unless its replacement waits for its end
  // These are set only for a pod that has succeeded or failed.
  WallTime finished{};
  std::int64_t earlier_failures = 0;  // of its index
  std::int64_t earlier_ignored = 0;
  FailurePolicyMatch::Action action = FailurePolicyMatch::Action::count;
};

// Whether a terminating pod is replaced only after it has failed.
bool replaces_failed_only(batchv1::JobSpec spec);

// Stays valid when the Job's parallelism changes, and when it is suspended or resumed.
class JobTally final : public OwnerTally<batchv1::Job> {
 public:
  struct Counts {
    std::int64_t active = 0;
    std::int64_t ready = 0;
    std::int64_t unscheduled = 0;
    std::int64_t terminating = 0;
    std::int64_t restarts = 0;  // of the containers of pending and running pods
  };

  using OwnerTally::OwnerTally;

  void set(const std::string& name, const PodPtr& pod) override;

  const Counts& counts() const { return counts_; }
  // The pods that have the tracking finalizer, by UID.
  const std::map<std::string, JobPod>& tracked() const { return tracked_; }
  // Those of them that have succeeded or failed.
  const std::map<std::string, JobPod>& finished() const { return finished_; }
  // The message for a pod that matches a FailJob rule, if there is one.
  std::optional<std::string> fatal_failure() const;

  const IndexSet& active_indexes() const { return active_indexes_; }
  IndexSet terminating_indexes() const;
  // These return active pods, `count` at most.
  std::vector<PodPtr> pods_to_delete(std::size_t count) const;
  // The pods that have no valid index, or are surplus among those that share one.
  std::vector<PodPtr> with_invalid_or_duplicate_index(std::size_t count) const;

 private:
  bool has_same_inputs(batchv1::Job job) const override;
  JobPod describe(const PodPtr& pod) const;
  void count(const JobPod& pod, std::int64_t change);
  void count_active(const JobPod& pod, std::int64_t change);

  std::map<std::string, PodPtr> pods_;
  Counts counts_;
  std::map<std::string, JobPod> tracked_;
  std::map<std::string, JobPod> finished_;
  std::set<std::string> fatal_;
  std::map<std::string, DeletionCandidate> active_;
  std::set<std::string> invalid_;  // active pods
  std::map<std::int64_t, std::set<std::string>> active_at_;
  IndexSet active_indexes_;
  std::set<std::int64_t> shared_indexes_;
  std::map<std::int64_t, std::int64_t> terminating_at_;
};

}  // namespace skiff::controllers
