// The state of writes on their way through the pipeline (write.cpp), and its two main steps.
#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "write/plan.hpp"

namespace skiff::registry {

struct PendingWrite {
  enum class Stage : std::uint8_t {
    waiting,      // for its first or next attempt
    selected,     // for the current round
    planned,      // to be committed in the current round
    unconfirmed,  // `result` comes from a copy that may be behind
    done,
  };

  explicit PendingWrite(Write&& w) : write(std::move(w)) {}

  Write write;
  Stage stage = Stage::waiting;
  int attempts = 0;  // commits that have failed
  // write.object as JSON, for the next attempt, because planning consumes it. A copy of the
  // document would cost an allocation for each of its values.
  std::string original;
  // The store's revision before the last attempt, if that attempt used dynamic admission.
  std::optional<Revision> admitted_at;
  Revision charged_pod = 0;    // see Plan
  std::size_t work_bytes = 0;  // from measure_round()
  Plan plan;
  std::string key;                               // of the planned object
  std::optional<Result<ItemPtr>> commit_result;  // of the commit, or of a failed step before it
  std::vector<std::string> unused_allocations;   // to delete after the commit
  Result<Written> result = Error{Code::internal, "not written"};
};

// Shared with the task that finishes a commit, which may outlive the caller. That task must not use
// the pointers and callbacks in `context`.
struct Batch {
  Batch(Core* core_, WriteContext&& context_)
      : core(core_), context(std::move(context_)), current(!core_->options.shared) {}

  Core* core;
  WriteContext context;
  // The local copy is known to have every write that was acknowledged before the batch began.
  bool current;
  std::vector<const AdmissionPlugin*> prepared;  // whose prepare() has been called
  KeyedMutex::Lock locks;  // of the current round; released after the jobs' reservations
  std::vector<PendingWrite> jobs;
};
using BatchPtr = std::shared_ptr<Batch>;

// prepare.cpp

bool needs_external_admission(const Core& core, const Write& write);
// Estimates the work of the selected jobs. Returns whether to call plan_batched().
bool measure_round(Batch& batch);
// Plans the selected jobs of ordinary size together, with their pure steps on other threads.
// prepare() then only runs validating admission, in order and just before the commit.
Task<void> plan_batched(Batch* batch);
// Drafts, admits and validates the job's write into job->plan. `keys` are those of batch->locks,
// which are released while webhooks are called.
Task<Result<void>> prepare(Batch* batch, PendingWrite* job, const std::vector<std::string>* keys);

// commit.cpp

// Commits the planned jobs together, records each result, and commits or aborts their reservations.
// If the caller is cancelled, whatever has to follow the commit is still done.
Task<void> commit_round(const BatchPtr& batch);

}  // namespace skiff::registry
