// Commits the planned writes of a round. Whatever they take from something shared (quota, a
// disruption budget, an address) is committed first, and only the writes that got it go on.
#include <algorithm>
#include <map>

#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/offload_batch.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "storage/keys.hpp"
#include "write/allocations.hpp"
#include "write/batch.hpp"
#include "write/quota_reservation.hpp"

namespace skiff::registry {
namespace {

using QuotaReservations = std::map<std::string, QuotaReservation>;  // by namespace

bool is_undecided(const PendingWrite& job) {
  return job.stage == PendingWrite::Stage::planned && !job.commit_result;
}

void reject(PendingWrite& job, Error error) {
  job.commit_result.emplace(std::move(error));
  job.plan.reservations.abort();
}

// Must be followed by Store::commit() without suspending. A Raft leader then validates the Ops
// itself, in its own term, instead of forwarding them to its successor.
Result<void> check_leadership(const WriteContext& context) {
  if (!context.leadership || context.leadership->is_held()) return {};
  return unavailable("this server is no longer the leader: nothing was written");
}

void set_author_and_term(const Batch& batch, std::vector<store::Op>& ops) {
  const store::Author author = batch.core->authors.of(batch.context);
  const LeadershipPtr& leadership = batch.context.leadership;
  for (store::Op& op : ops) {
    op.author = author;
    if (leadership) op.election_term = leadership->election_term();
  }
}

bool expires(const PendingWrite& job) {
  return !job.plan.removed && strategy_of(keys::stored(*job.write.target.resource)).expires;
}

// Freeing a document is much faster before the commit, while it is in the CPU's cache, and the next
// write reuses the memory.
void drop_document(Plan& plan) {
  if (plan.batched) release_batched(std::make_shared<Value>(std::move(plan.document)));
  plan.document = {};
}

// Returns one Op for each job that is still undecided.
std::vector<store::Op> take_ops(Batch& batch) {
  const Result<void> leads = check_leadership(batch.context);
  std::vector<store::Op> ops;
  for (PendingWrite& job : batch.jobs) {
    if (!is_undecided(job)) continue;
    if (!leads) {
      reject(job, leads.error());
      continue;
    }
    drop_document(job.plan);
    ops.push_back(std::move(*job.plan.op));
    ops.back().guards = job.plan.reservations.take_guards();
  }
  set_author_and_term(batch, ops);
  return ops;
}

void record_commit_result(Core& core, PendingWrite& job, Result<ItemPtr> commit_result) {
  Reservations& reservations = job.plan.reservations;
  if (commit_result) {
    reservations.commit();
    job.unused_allocations = reservations.released();
    if (expires(job)) core.expiry.schedule(**commit_result, core.options.event_ttl);
  } else {
    reservations.abort();
    // If the outcome is unknown, the repair loop releases unused allocations later.
    if (commit_result.error().code == Code::unavailable) job.unused_allocations.clear();
  }
  job.commit_result.emplace(std::move(commit_result));
}

Task<void> commit_objects(Batch* batch) {
  std::vector<store::Op> ops = take_ops(*batch);
  if (ops.empty()) co_return;
  std::vector<Result<ItemPtr>> results = co_await batch->core->store.commit(std::move(ops));
  std::size_t next = 0;
  for (PendingWrite& job : batch->jobs) {
    if (!is_undecided(job)) continue;
    record_commit_result(*batch->core, job, std::move(results[next++]));
  }
}

bool uses_quota(const PendingWrite& job) {
  return is_undecided(job) && !job.plan.reservations.charges().empty();
}

Task<void> confirm_quota(PendingWrite* job, QuotaReservation* reservation) {
  Plan& plan = job->plan;
  const Target& target = job->write.target;
  ObjectPtr before;
  if (plan.operation != Operation::create) before = object_of(plan.replaces);
  const QuotaRequest request{keys::stored(*target.resource), target.ns, plan.document,
                             before ? &before->root() : nullptr};
  Result<store::Guard> guard =
      co_await reservation->confirm(&request, &plan.reservations.charges());
  if (guard) {
    plan.reservations.require(std::move(*guard));
  } else {
    reject(*job, guard.error());
  }
}

Task<void> reserve_quota(Batch* batch, QuotaReservations* reservations) {
  for (const PendingWrite& job : batch->jobs) {
    if (!uses_quota(job)) continue;
    const std::string& ns = job.write.target.ns;
    reservations->try_emplace(ns, *batch->core, ns)
        .first->second.add(job.plan.reservations.charges());
  }
  for (auto& entry : *reservations) {
    const Result<void> stored =
        co_await entry.second.store(batch->core->authors.of(batch->context));
    for (PendingWrite& job : batch->jobs) {
      if (!uses_quota(job) || job.write.target.ns != entry.first) continue;
      if (stored) {
        co_await confirm_quota(&job, &entry.second);
      } else {
        reject(job, stored.error());
      }
    }
  }
}

// The Ops of one commit succeed or fail separately, and the budget may have changed.
Task<Result<void>> charge_disruption_budget(Batch* batch, PendingWrite* job) {
  SKIFF_CO_CHECK(check_leadership(batch->context));
  std::vector<store::Op> ops;
  ops.push_back(std::move(*job->plan.budget_charge));
  set_author_and_term(*batch, ops);
  const auto results = co_await batch->core->store.commit(std::move(ops));
  if (!results.front()) co_return results.front().error();
  job->charged_pod = job->plan.replaces->created;
  co_return Result<void>();
}

Task<void> allocate(Core* core, PendingWrite* job) {
  std::vector<std::string> names = job->plan.reservations.taken();
  const Result<void> allocated =
      co_await take_allocations(core, names, std::string(keys::tail(job->key)));
  if (allocated) {
    job->unused_allocations = std::move(names);
    co_return;
  }
  // It is an address or port that exists already, not the Service.
  const bool taken_by_other = allocated.error().code == Code::already_exists;
  reject(*job,
         taken_by_other ? Error{Code::conflict, allocated.error().message} : allocated.error());
  record_taken(*core, names);
}

Task<void> commit_in_steps(Batch* batch) {
  Core* core = batch->core;
  QuotaReservations quota;
  co_await reserve_quota(batch, &quota);
  for (PendingWrite& job : batch->jobs) {
    if (is_undecided(job) && job.plan.budget_charge) {
      const Result<void> charged = co_await charge_disruption_budget(batch, &job);
      if (!charged) reject(job, charged.error());
    }
    if (is_undecided(job) && !job.plan.reservations.taken().empty()) co_await allocate(core, &job);
  }
  co_await commit_objects(batch);
  std::vector<std::string> unused;
  for (PendingWrite& job : batch->jobs) {
    for (std::string& name : job.unused_allocations) unused.push_back(std::move(name));
    job.unused_allocations.clear();
  }
  co_await drop_allocations(core, std::move(unused));
  for (auto& entry : quota) {
    co_await entry.second.release(core->authors.of(batch->context));
  }
}

struct Completion {
  explicit Completion(Executor executor) : signal(std::move(executor)) {}
  bool done = false;
  Signal signal;
};

Task<void> run_commit(BatchPtr batch, std::shared_ptr<Completion> completion) {
  const ScopeExit notify([&] {
    completion->done = true;
    completion->signal.notify_all();
  });
  try {
    co_await commit_in_steps(batch.get());
  } catch (...) {
    contain_exception(batch->core->env, "registry", "commit");
  }
}

Task<void> commit_in_own_task(BatchPtr batch) {
  const auto completion = std::make_shared<Completion>(batch->core->env.executor);
  batch->core->tasks.spawn("registry: commit", run_commit(batch, completion));
  while (!completion->done) co_await completion->signal.wait();
}

}  // namespace

// The store completes an Op whether or not its caller still waits, so most writes need no task.
Task<void> commit_round(const BatchPtr& batch) {
  const bool has_further_steps = std::ranges::any_of(batch->jobs, [](const PendingWrite& job) {
    return is_undecided(job) &&
           (job.plan.reservations.is_pending() || job.plan.budget_charge || expires(job));
  });
  return has_further_steps ? commit_in_own_task(batch) : commit_objects(batch.get());
}

}  // namespace skiff::registry
