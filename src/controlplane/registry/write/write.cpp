// The write pipeline. A batch runs in rounds: select writes of distinct objects, lock them, plan
// each (prepare.cpp), commit them together (commit.cpp), and retry those that had a conflict.
#include "write/write.hpp"

#include "core/errors.hpp"
#include "read/custom_versions.hpp"
#include "read/read.hpp"
#include "skiff/controlplane/registry/deletion.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/fan_out.hpp"
#include "storage/conversion.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"
#include "write/batch.hpp"

namespace skiff::registry {
namespace {

using Stage = PendingWrite::Stage;

constexpr int kMaxAttempts = 256;
constexpr Duration kConflictDelay = 2ms;

Written write_result(const Target& target, const Plan& plan, const ItemPtr& item) {
  Written out;
  out.item = plan.render ? plan.render(target, item) : served_item(*target.resource, item);
  out.created = plan.created;
  out.removed = plan.removed;
  out.returns_status = plan.removed && !delete_returns_object(*target.resource);
  return out;
}

// Builds the response to a dry run or a no-op write.
Written uncommitted_result(const Target& target, const Plan& plan) {
  if (plan.response) {
    Written out;
    const bool stored = !plan.render && target.subresource != "scale" &&
                        target.subresource != "token" && target.subresource != "eviction";
    out.item = stored ? served_item(*target.resource, plan.response) : plan.response;
    out.created = plan.created;
    return out;
  }
  const store::Op& op = *plan.op;
  const Revision revision = op.expect.value_or(0);
  std::string json = fill_slot({op.value, op.revision_slot}, revision);
  return write_result(target, plan, make_item(op.key, std::move(json), 0, revision));
}

// Translates the store's error into upstream's message.
Error to_api_error(const Core& core, const PendingWrite& job, const Error& error) {
  const api::Resource& served = *job.write.target.resource;
  const std::string name(keys::name_of(job.key));
  switch (error.code) {
    case Code::conflict:
      return errors::modified(served, name);
    case Code::not_found:
      return errors::not_found(served, name);
    case Code::already_exists: {
      Error e = errors::already_exists(served, name);
      if (job.plan.name_generated) {
        e.message += ", the server was not able to generate a unique name for the object";
      }
      const auto item = core.store.get(job.key);
      if (item && object_of(*item)->deleting()) {
        e.message = "object is being deleted: " + e.message;
      }
      return e;
    }
    case Code::too_large:
      return {Code::too_large, "Request entity too large: limit is 3145728", error.details};
    default:
      return error;
  }
}

bool depends_on_state(const Error& error) {
  return error.code == Code::conflict || error.code == Code::already_exists ||
         error.code == Code::not_found;
}

// The store may have rejected a plan that was made from outdated objects. The local copy has caught
// up since, so the next plan either succeeds or finds the true reason.
bool should_plan_again(const PendingWrite& job, const Error& error) {
  if (error.code != Code::already_exists) return depends_on_state(error);
  return job.plan.name_generated || job.write.type != Write::Type::create;
}

void restore_request(PendingWrite& job) {
  job.stage = Stage::waiting;
  if (job.original.empty()) return;
  Result<Value> request = api::parse_json(job.original, {.max_bytes = job.original.size()});
  if (request) {
    job.write.object = std::move(*request);
  } else {
    job.result = request.error();
    job.stage = Stage::done;
  }
}

bool any_at(const Batch& batch, Stage stage) {
  return std::ranges::any_of(batch.jobs,
                             [&](const PendingWrite& job) { return job.stage == stage; });
}

void fail_remaining(Batch& batch, const Error& error) {
  for (PendingWrite& job : batch.jobs) {
    if (job.stage != Stage::done) job.result = error;
    job.stage = Stage::done;
  }
}

// Returned at once, so that the client need not wait for a timeout.
Error no_quorum() {
  auto details = std::make_shared<ErrorDetails>();
  details->retry_after_seconds = 1;
  return {Code::unavailable,
          "nothing was written: this server has no quorum or cannot reach its datastore",
          std::move(details)};
}

// --- Catching up.

bool needs_barrier(const Batch& batch) {
  if (batch.current) return false;
  return std::ranges::any_of(batch.jobs, [&](const PendingWrite& job) {
    if (job.stage != Stage::waiting) return job.stage == Stage::unconfirmed;
    // A dry run and a token request never commit. The commit of an eviction would not notice a
    // disruption budget that this server has not seen yet.
    const std::string& subresource = job.write.target.subresource;
    return batch.context.dry_run || job.write.delete_options.dry_run || subresource == "token" ||
           subresource == "eviction";
  });
}

bool needs_catch_up(const Batch& batch) {
  if (!batch.current) return needs_barrier(batch);
  return any_at(batch, Stage::unconfirmed) ||
         (batch.context.recheck_access && any_at(batch, Stage::waiting));
}

// Passes the read barrier if a write needs it. Once the copy is current, writes that had nothing to
// commit are planned again, but webhooks are not called a second time if nothing has changed.
Task<void> catch_up(Batch* batch) {
  if (needs_barrier(*batch)) {
    const Result<void> current = co_await batch->core->barrier.wait();
    if (!current) fail_remaining(*batch, annotate(current.error(), "nothing was written"));
    batch->current = current.has_value();
  }
  const bool unfinished = any_at(*batch, Stage::waiting) || any_at(*batch, Stage::unconfirmed);
  if (!unfinished || !batch->current) co_return;
  if (batch->context.recheck_access) {
    const auto recheck = std::exchange(batch->context.recheck_access, nullptr);
    const Result<void> allowed = co_await recheck();
    if (!allowed) fail_remaining(*batch, allowed.error());
  }
  for (PendingWrite& job : batch->jobs) {
    if (job.stage != Stage::unconfirmed) continue;
    if (job.admitted_at == batch->core->store.revision()) {
      job.stage = Stage::done;
    } else {
      restore_request(job);
    }
  }
}

// --- Preparation by admission plugins.

// Returns the waiting writes for which `plugin` has yet to prepare.
std::vector<const Write*> unprepared_writes(const Batch& batch, AdmissionPlugin& plugin) {
  std::vector<const Write*> writes;
  if (std::ranges::count(batch.prepared, &plugin) > 0) return writes;
  for (const PendingWrite& job : batch.jobs) {
    if (job.stage == Stage::waiting && plugin.needs_preparation(job.write, batch.context)) {
      writes.push_back(&job.write);
    }
  }
  return writes;
}

bool needs_preparation(const Batch& batch) {
  return std::ranges::any_of(batch.core->chain.plugins(), [&](const auto& plugin) {
    return !unprepared_writes(batch, *plugin).empty();
  });
}

Task<void> prepare_admission(Batch* batch) {
  for (const auto& plugin : batch->core->chain.plugins()) {
    std::vector<const Write*> writes = unprepared_writes(*batch, *plugin);
    if (writes.empty()) continue;
    batch->prepared.push_back(plugin.get());
    const Result<void> prepared = co_await plugin->prepare(std::move(writes), &batch->context);
    if (!prepared) fail_remaining(*batch, prepared.error());
  }
}

// --- Rounds.

// Creates take no lock, but later writes to the same name must follow them. Returns "" for other
// writes and for generated names.
std::string key_of_new(const Write& write) {
  const std::string& name = api::object_meta(write.object).name();
  if (write.type != Write::Type::create || !write.target.subresource.empty() || name.empty()) {
    return {};
  }
  return keys::of(*write.target.resource, write.target.ns, name);
}

// Selects the first waiting write of each object, and returns the keys to lock. Order counts only
// among writes of one object: a later one waits for the next round.
std::vector<std::string> select_round(Batch& batch) {
  std::vector<std::string> locked;
  std::set<std::string> seen;
  for (PendingWrite& job : batch.jobs) {
    if (job.stage != Stage::waiting) continue;
    std::vector<std::string> keys = keys_to_lock(*batch.core, job.write);
    if (batch.jobs.size() == 1) {
      job.stage = Stage::selected;
      return keys;
    }
    std::string created = key_of_new(job.write);
    const bool conflicts = seen.contains(created) || std::ranges::any_of(keys, [&](const auto& k) {
                             return seen.contains(k);
                           });
    if (!conflicts) job.stage = Stage::selected;
    for (std::string& k : keys) {
      if (seen.insert(k).second && !conflicts) locked.push_back(std::move(k));
    }
    if (!created.empty()) seen.insert(std::move(created));
  }
  return locked;
}

// The one place where a write is answered without a commit.
void end_planning(const Batch& batch, PendingWrite& job, const Result<void>& ready) {
  if (ready && job.plan.op && !job.plan.dry_run) {
    job.key = job.plan.op->key;
    job.stage = Stage::planned;
    return;
  }
  if (ready) {
    job.result = uncommitted_result(job.write.target, job.plan);
  } else {
    job.result = ready.error();
  }
  job.stage = batch.current ? Stage::done : Stage::unconfirmed;
  job.plan = Plan();
}

// Turns a commit result into the job's result, or into another attempt.
void finish_attempt(Batch& batch, PendingWrite& job) {
  const Core& core = *batch.core;
  job.stage = Stage::done;
  if (!job.commit_result) {
    job.result = errors::internal("the commit was interrupted, and its outcome is not known");
    return;
  }
  const Result<ItemPtr>& commit_result = *job.commit_result;
  // The store returns these only when the local copy has caught up with them.
  if (commit_result || depends_on_state(commit_result.error())) batch.current = true;
  if (commit_result) {
    job.result = write_result(job.write.target, job.plan, *commit_result);
    return;
  }
  job.result = to_api_error(core, job, commit_result.error());
  if (++job.attempts < kMaxAttempts && should_plan_again(job, commit_result.error())) {
    restore_request(job);
  }
}

// Returns how long to wait before the next round.
Duration end_round(Batch& batch) {
  int attempts = 0;
  for (PendingWrite& job : batch.jobs) {
    if (job.stage != Stage::planned) continue;
    finish_attempt(batch, job);
    if (job.stage == Stage::waiting) attempts = std::max(attempts, job.attempts);
    job.commit_result.reset();
    job.plan = Plan();
  }
  batch.locks.reset();
  // The write that won may not be durable yet, which takes long on a slow disk.
  return attempts == 0 ? Duration::zero() : kConflictDelay * (1 + attempts / 8);
}

Task<void> run_batch(BatchPtr batch) {
  Core* core = batch->core;
  if (core->store.leader_role() == store::LeaderRole::none) fail_remaining(*batch, no_quorum());
  for (;;) {
    if (needs_catch_up(*batch)) co_await catch_up(batch.get());
    if (!any_at(*batch, Stage::waiting)) co_return;
    if (needs_preparation(*batch)) co_await prepare_admission(batch.get());
    const std::vector<std::string> keys = select_round(*batch);
    if (!keys.empty()) batch->locks = co_await core->locks.lock_all(keys);
    if (measure_round(*batch)) co_await plan_batched(batch.get());
    for (PendingWrite& job : batch->jobs) {
      if (job.stage != Stage::selected) continue;
      Result<void> ready;
      try {
        ready = co_await prepare(batch.get(), &job, &keys);
      } catch (...) {
        ready = contain_exception(core->env, "registry", job.write.target.resource->plural);
      }
      end_planning(*batch, job, ready);
    }
    if (any_at(*batch, Stage::planned)) co_await commit_round(batch);
    const Duration delay = end_round(*batch);
    if (delay > Duration::zero()) co_await core->env.clock->sleep_for(delay);
  }
}

Task<Result<Written>> run_single_write(BatchPtr batch) {
  co_await run_batch(batch);
  co_return std::move(batch->jobs.front().result);
}

// Gives each object a batch of its own, so that a slow webhook call for one object does not delay
// the others.
Task<std::vector<Result<Written>>> write_concurrently(Core* core, std::vector<Write> writes,
                                                      WriteContext context) {
  std::map<std::string, BatchPtr> by_object;
  std::vector<std::pair<const Batch*, std::size_t>> positions;
  for (Write& write : writes) {
    const std::vector<std::string> keys = keys_to_lock(*core, write);
    std::string key = keys.empty() ? key_of_new(write) : keys.front();
    if (key.empty()) key = std::to_string(positions.size());
    BatchPtr& batch = by_object[std::move(key)];
    if (!batch) batch = std::make_shared<Batch>(core, WriteContext(context));
    positions.emplace_back(batch.get(), batch->jobs.size());
    batch->jobs.emplace_back(std::move(write));
  }
  TaskGroup group(core->env.executor);
  for (const auto& [key, batch] : by_object) {
    group.spawn("write " + key, contain(core->env, "registry", key, run_batch(batch)));
  }
  co_await wait_for_all(&group);
  std::vector<Result<Written>> results;
  for (const auto& [batch, index] : positions) results.push_back(batch->jobs[index].result);
  co_return results;
}

}  // namespace

// Not a coroutine, so that no frame holds a second copy of the parameters.
Task<Result<Written>> write_one(Core* core, Write write, WriteContext context) {
  auto batch = std::make_shared<Batch>(core, std::move(context));
  batch->jobs.emplace_back(std::move(write));
  return run_single_write(std::move(batch));
}

Task<std::vector<Result<Written>>> write_many(Core* core, std::vector<Write> writes,
                                              WriteContext context) {
  if (std::ranges::any_of(writes,
                          [&](const Write& w) { return needs_external_admission(*core, w); })) {
    co_return co_await write_concurrently(core, std::move(writes), std::move(context));
  }
  const auto batch = std::make_shared<Batch>(core, std::move(context));
  batch->jobs.reserve(writes.size());
  for (Write& write : writes) batch->jobs.emplace_back(std::move(write));
  co_await run_batch(batch);
  std::vector<Result<Written>> results;
  results.reserve(batch->jobs.size());
  for (PendingWrite& job : batch->jobs) results.push_back(std::move(job.result));
  co_return results;
}

Task<Result<Listing>> remove_matching(Core* core, Target target, ListOptions list_options,
                                      DeleteOptions options, WriteContext context) {
  if (!target.resource->allows(api::kDeleteCollection)) {
    co_return errors::method_not_allowed(*target.resource, "deletecollection");
  }
  if (core->store.leader_role() == store::LeaderRole::none) co_return no_quorum();
  SKIFF_CO_CHECK(co_await core->barrier.wait());
  if (const auto recheck = std::exchange(context.recheck_access, nullptr)) {
    SKIFF_CO_CHECK(co_await recheck());
  }
  Listing listing;
  if (converts_by_webhook(*target.resource)) {
    SKIFF_CO_TRY(listing, co_await list_converted(core, target, list_options));
  } else {
    SKIFF_CO_TRY(listing, co_await read_list_at(core, target, list_options));
  }
  // A deletion copies its object several times, so a large collection is deleted in batches.
  constexpr std::size_t kBatchBytes = 4U << 20U;
  std::vector<Write> writes;
  std::size_t bytes = 0;
  std::optional<Error> failure;
  for (const ItemPtr& item : listing.items) {
    Write w;
    w.type = Write::Type::remove;
    w.target = target;
    w.target.ns = target.resource->namespaced ? std::string(keys::namespace_of(item->key)) : "";
    w.target.name = std::string(keys::name_of(item->key));
    w.delete_options = options;
    writes.push_back(std::move(w));
    bytes += item->value.size();
    if (bytes < kBatchBytes && &item != &listing.items.back()) continue;
    bytes = 0;
    const auto results = co_await write_many(core, std::exchange(writes, {}), context);
    for (const Result<Written>& r : results) {
      // A concurrent deletion counts as success.
      if (!failure && !r && r.error().code != Code::not_found) failure = r.error();
    }
  }
  if (failure) co_return *failure;
  co_return listing;
}

}  // namespace skiff::registry
