// The write loop, write_one(), which is the only place that commits a request. Its rule: plan a
// transaction from the local copy of the store, commit it on the condition that nothing it has read
// has changed, and otherwise plan again. Every write of every kind goes through these steps:
//
// 1. Prepare: admission plugins load or create what the write depends on.
// 2. Plan, in make_plan() (stages.cpp), with the object's key locked unless a webhook is called:
//    a. Draft: patch, decode, default, track managed fields, run the mutating plugins.
//    b. Mutating policies and webhooks.
//    c. Finish: run the kind's Strategy, validate, encode, and check that memory permits the write.
//    d. Validating plugins, policies and webhooks.
//    e. Convert a custom object to its storage version.
// 3. Commit the object and its Dependencies. After a conflict, go back to step 1; a plan that
//    webhooks have admitted is kept if its object is unchanged.
//    An error, a dry run or a write that changes nothing is not committed, so the store does not
//    check it. It is answered only from a copy that a read barrier has shown to be current.
// 4. Complete (complete.cpp): make the further writes that upstream's watchers would see, such as
//    the removal of a pod that was just marked, and convert the result to the requested version.
//
// What differs between kinds belongs to their Strategy, not here. Over HTTP, authentication and
// authorization come first (apiserver/filters/chain.cpp).
#include "write/write.hpp"

#include "core/errors.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/base/contain.hpp"
#include "storage/keys.hpp"
#include "write/complete.hpp"

namespace skiff::registry {
namespace {

constexpr int kMaxAttempts = 256;
constexpr int kImmediateAttempts = 8;  // then the delay grows by kConflictDelay for as many more
constexpr Duration kConflictDelay = 2ms;

// A write as the client sent it. Planning consumes its input, so each further attempt gets a copy.
// The body is kept as JSON, because a document costs an allocation for each of its values.
class WriteRequest {
 public:
  explicit WriteRequest(const Write& write)
      : head_{{write.type, Value(), write.patch_type, write.delete_options}, write.target} {
    api::append_json(body_, write.object);
  }

  Result<Write> copy() const {
    Write write = head_;
    SKIFF_TRY(write.object, api::parse_stored_json(body_));
    return write;
  }

 private:
  Write head_;
  std::string body_;
};

// Translates the store's error into upstream's message.
Error to_api_error(const Core& core, const api::Resource& served, const Plan& plan,
                   const std::string& key, const Error& error) {
  const std::string name(keys::name_of(key));
  switch (error.code) {
    case Code::conflict:
      return errors::modified(served, name);
    case Code::not_found:
      return errors::not_found(served, name);
    case Code::already_exists: {
      Error e = errors::already_exists(served, name);
      if (plan.name_suffix) {
        e.message += ", the server was not able to generate a unique name for the object";
      }
      const auto item = core.store.get(key);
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

// The store may have rejected a plan that was made from outdated objects. The local copy has caught
// up since, so the next plan either succeeds or finds the true reason.
bool should_plan_again(const Write& write, const Plan& plan, const Error& error) {
  // As upstream, only an apply needs its managedFields to fit.
  if (error.code == Code::too_large)
    return !plan.attempt.was_too_large && write.patch_type != api::PatchType::apply;
  if (error.code != Code::already_exists) return store::is_rejection(error);
  return plan.name_suffix || write.type != Write::Type::create;
}

// A dry run and a token request never commit. The commit of an eviction would not notice a
// disruption budget that this server has not seen yet.
bool needs_barrier_first(const Write& write, const WriteContext& context) {
  const std::string& subresource = write.target.subresource;
  return context.dry_run || write.delete_options.dry_run || subresource == "token" ||
         subresource == "eviction";
}

Admitted admitted_by(Origin origin) {
  if (origin == Origin::continuation) return Admitted::all;
  return origin == Origin::removal ? Admitted::mutation : Admitted::no;
}

// What the attempts of one write have established.
struct WriteProgress {
  // The local copy has every write that was acknowledged before this one began.
  bool current = false;
  Attempt next;
  std::vector<const AdmissionPlugin*> prepared;
};

// Makes the local copy current, and checks the client's access against it.
Task<Result<void>> catch_up(Core* core, WriteContext* context, WriteProgress* progress) {
  if (!std::exchange(progress->current, true)) {
    SKIFF_CO_CHECK(annotate(co_await core->barrier.wait(), "nothing was written"));
  }
  const auto recheck = std::exchange(context->recheck_access, nullptr);
  if (recheck) SKIFF_CO_CHECK(co_await recheck());
  co_return Result<void>();
}

// Returns the next admission plugin whose prepare() has to be called, or null.
AdmissionPlugin* next_to_prepare(const Core& core, const Write& write, const WriteContext& context,
                                 WriteProgress& progress) {
  for (const auto& plugin : core.chain.plugins()) {
    if (std::ranges::count(progress.prepared, plugin.get()) > 0) continue;
    if (!plugin->needs_preparation(write, context)) continue;
    progress.prepared.push_back(plugin.get());
    return plugin.get();
  }
  return nullptr;
}

// A request within its own limit can still give a deeper object, through managedFields, defaults,
// admission or JSON inside protobuf. An object that is too deep already must stay writable.
Result<void> check_depth(const Plan& plan) {
  if (!plan.op || plan.removed) return {};
  const std::string_view json = plan.op->value;
  const auto opens_level = [](char c) { return c == '{' || c == '['; };
  // Counting is much faster than following the strings.
  if (std::cmp_less_equal(std::ranges::count_if(json, opens_level), api::kMaxObjectDepth))
    return {};
  const std::size_t depth = api::json_depth(json);
  if (depth <= api::kMaxObjectDepth) return {};
  if (plan.replaces && depth <= api::json_depth(plan.replaces->value)) return {};
  return bad_request(
      fmt::format("the object would exceed the max depth of {}, counting its managedFields",
                  api::kMaxObjectDepth));
}

// The checks that follow admission. A dry run fails as the commit of a new object would.
Result<void> check_planned(const Core& core, const api::Resource& served, const Plan& plan) {
  SKIFF_CHECK(check_depth(plan));
  if (!plan.dry_run || !plan.op || plan.op->expect != Revision{0} || !core.store.get(plan.op->key))
    return {};
  return to_api_error(core, served, plan, plan.op->key, {Code::already_exists, ""});
}

// Turns the plan into the argument of Store::commit(), which must follow without suspending. A Raft
// leader then checks it in its own term, instead of forwarding it to its successor.
Result<std::vector<store::Op>> take_transaction(Core& core, const WriteContext& context,
                                                Plan& plan) {
  if (context.leadership && !context.leadership->is_held()) {
    return unavailable("this server is no longer the leader: nothing was written");
  }
  // Freeing the document is much faster now, while it is in the CPU's cache.
  plan.document = {};
  std::vector<store::Op> ops;
  store::Op& transaction = ops.emplace_back(std::move(*plan.op));
  transaction.guards = std::move(plan.dependencies.guards);
  transaction.puts = std::move(plan.dependencies.puts);
  transaction.increments = std::move(plan.dependencies.increments);
  transaction.author = core.authors.of(context);
  for (store::Op& put : transaction.puts) put.author = transaction.author;
  if (context.leadership) transaction.election_term = context.leadership->election_term();
  return ops;
}

}  // namespace

Result<void> check_quorum(const Core& core) {
  if (core.store.leader_role() != store::LeaderRole::none) return {};
  auto details = std::make_shared<ErrorDetails>();
  details->retry_after_seconds = 1;
  return Error{Code::unavailable,
               "nothing was written: this server has no quorum or cannot reach its datastore",
               std::move(details)};
}

Task<Result<Written>> write_one(Core* core, Write write, WriteContext context, Origin origin) {
  SKIFF_CO_CHECK(check_quorum(*core));
  const WriteRequest request(write);
  WriteProgress progress{.current = !core->store.may_lag() || origin == Origin::current_batch,
                         .next = {.admitted = admitted_by(origin)}};
  // Webhooks are called only once, so what selects them and what they see must be current.
  if (needs_barrier_first(write, context) ||
      (!progress.current && origin == Origin::request && needs_external_admission(*core, write)))
    SKIFF_CO_CHECK(co_await catch_up(core, &context, &progress));
  std::unique_ptr<Plan> admitted;  // of the last attempt, if it had hooks
  for (int attempt = 1;; ++attempt) {
    while (AdmissionPlugin* plugin = next_to_prepare(*core, write, context, progress)) {
      SKIFF_CO_CHECK(co_await plugin->prepare(&write, &context));
    }
    const Revision planned_at = core->store.revision();
    KeyedMutex::Lock lock;
    Plan plan = admitted ? std::move(*std::exchange(admitted, nullptr)) : Plan();
    plan.attempt = progress.next;
    Result<void> planned;
    try {
      planned = co_await make_plan(core, &write, &context, &plan, &lock);
    } catch (...) {
      planned = contain_exception(core->env, "registry", write.target.resource->plural);
    }
    if (planned) planned = check_planned(*core, *write.target.resource, plan);
    if (planned && plan.op && !plan.dry_run) {
      const std::string key = plan.op->key;
      if (plan.validation.with_hooks) admitted = std::make_unique<Plan>(plan);
      SKIFF_CO_TRY(auto transaction, take_transaction(*core, context, plan));
      const auto results = co_await core->store.commit(std::move(transaction));
      const Result<ItemPtr>& committed = results.front();
      lock.reset();
      if (committed) {
        auto written = co_await complete(core, &write.target, &plan, context, *committed);
        if (written || attempt >= kMaxAttempts || !was_overtaken(plan, written.error()))
          co_return written;
      } else if (attempt >= kMaxAttempts || !should_plan_again(write, plan, committed.error())) {
        co_return to_api_error(*core, *write.target.resource, plan, key, committed.error());
      }
      if (committed.error().code == Code::too_large) {
        progress.next.was_too_large = true;
        admitted.reset();
      } else {
        progress.current = true;  // the store reports a conflict only when its cause is visible
      }
      if (attempt >= kImmediateAttempts)
        co_await core->env.clock->sleep_for(kConflictDelay * (attempt / kImmediateAttempts));
      SKIFF_CO_CHECK(co_await catch_up(core, &context, &progress));
    } else {
      // The store has not checked this answer, so it counts only if it comes from a current copy.
      lock.reset();
      plan.document = {};
      const bool was_current = progress.current;
      SKIFF_CO_CHECK(co_await catch_up(core, &context, &progress));
      if (was_current || core->store.revision() == planned_at) {
        if (core->work.add(plan.work_bytes)) co_await yield();
        if (!planned) co_return planned.error();
        co_return co_await write_result(core, &write.target, &plan, nullptr);
      }
    }
    SKIFF_CO_TRY(write, request.copy());
  }
}

}  // namespace skiff::registry
