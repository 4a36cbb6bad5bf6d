// Runs many writes concurrently, so that they share the store's group commit, and a slow webhook
// call for one object does not delay the others.
#include "core/errors.hpp"
#include "read/read.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "storage/keys.hpp"
#include "write/write.hpp"

namespace skiff::registry {
namespace {

// Objects in progress at once. Each forwarded write takes a place in the leader's queue.
constexpr std::size_t kMaxLocalWrites = 1024;
constexpr std::size_t kMaxForwardedWrites = 32;

// The positions of one object's writes in a batch.
using WriteSequence = std::vector<std::size_t>;

std::vector<WriteSequence> group_by_object(const std::vector<Write>& writes) {
  std::vector<WriteSequence> sequences;
  std::map<std::string, std::size_t> by_key;
  for (std::size_t i = 0; i < writes.size(); ++i) {
    const Target& t = writes[i].target;
    const std::string name = t.name.empty() ? api::object_meta(writes[i].object).name() : t.name;
    std::size_t index = sequences.size();
    if (!name.empty()) {
      std::string key = t.resource->is("", "bindings") ? keys::of("", "pods", t.ns, name)
                                                       : keys::of(*t.resource, t.ns, name);
      index = by_key.emplace(std::move(key), index).first->second;
    }
    if (index == sequences.size()) sequences.emplace_back();
    sequences[index].push_back(i);
  }
  return sequences;
}

struct Batch {
  Core* core;
  std::vector<Write> writes;
  WriteContext context;
  std::vector<Result<Written>> results{writes.size(),
                                       errors::internal("the write was interrupted")};
  Origin origin = Origin::request;
  std::size_t running = 0;
  Signal ended{core->env.executor};
};

Task<void> write_in_order(Batch* batch, WriteSequence sequence) {
  const ScopeExit end([batch] {
    --batch->running;
    batch->ended.notify_all();
  });
  for (const std::size_t i : sequence) {
    try {
      batch->results[i] = co_await write_one(batch->core, std::move(batch->writes[i]),
                                             batch->context, batch->origin);
      // Its response has the listed objects, and many requests may each hold a batch.
      if (batch->context.deletes_collection && batch->results[i]) batch->results[i]->item = nullptr;
    } catch (...) {
      batch->results[i] = contain_exception(batch->core->env, "registry", "batch");
    }
  }
}

Task<void> run_batch(Batch* batch, TaskGroup* tasks) {
  Core& core = *batch->core;
  // Writes with webhooks begin with a barrier. One for all keeps them in one commit.
  const auto has_hooks = [&](const Write& write) { return needs_external_admission(core, write); };
  if (core.store.may_lag() && check_quorum(core) && std::ranges::any_of(batch->writes, has_hooks)) {
    const Result<void> current = annotate(co_await core.barrier.wait(), "nothing was written");
    if (!current) {
      std::ranges::fill(batch->results, Result<Written>(current.error()));
      co_return;
    }
    batch->origin = Origin::current_batch;
  }
  const bool leads = core.store.leader_role() == store::LeaderRole::leader;
  const std::size_t limit = leads ? kMaxLocalWrites : kMaxForwardedWrites;
  for (WriteSequence& sequence : group_by_object(batch->writes)) {
    while (batch->running >= limit) co_await batch->ended.wait();
    // Nothing else waits for the loop during the bootstrap, and a yield would cost it an fsync.
    const Write& first = batch->writes[sequence.front()];
    if (!batch->context.bootstrap && core.work.add(size_of_work(core, first))) co_await yield();
    ++batch->running;
    tasks->spawn("registry: write", write_in_order(batch, std::move(sequence)));
  }
  while (batch->running > 0) co_await batch->ended.wait();
}

}  // namespace

Task<std::vector<Result<Written>>> write_many(Core* core, std::vector<Write> writes,
                                              WriteContext context) {
  Batch batch{core, std::move(writes), std::move(context)};
  TaskGroup tasks(core->env.executor);
  const bool throws = co_await asio::this_coro::throw_if_cancelled();
  std::exception_ptr failure;
  try {
    co_await run_batch(&batch, &tasks);
  } catch (...) {
    failure = std::current_exception();
    tasks.cancel();
  }
  // The tasks use this frame, so a cancelled caller has to wait for them too.
  co_await asio::this_coro::throw_if_cancelled(false);
  co_await tasks.join();
  co_await asio::this_coro::throw_if_cancelled(throws);
  if (failure) std::rethrow_exception(failure);
  co_return std::move(batch.results);
}

Task<Result<Listing>> remove_matching(Core* core, Target target, ListOptions list_options,
                                      DeleteOptions options, WriteContext context) {
  if (!target.resource->allows(api::kDeleteCollection)) {
    co_return errors::method_not_allowed(*target.resource, "deletecollection");
  }
  context.deletes_collection = true;
  warn_of_orphans(*target.resource, options, context);
  SKIFF_CO_CHECK(check_quorum(*core));
  SKIFF_CO_CHECK(co_await core->barrier.wait());
  if (const auto recheck = std::exchange(context.recheck_access, nullptr)) {
    SKIFF_CO_CHECK(co_await recheck());
  }
  SKIFF_CO_TRY(Listing listing, co_await read_list_at(core, target, list_options));
  // A deletion copies its object several times, so a large collection is deleted in batches.
  constexpr std::size_t kBatchBytes = 4U << 20U, kBytesPerWrite = 2048;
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
    bytes += kBytesPerWrite + item->value.size();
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
