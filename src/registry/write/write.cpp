#include "write/write.hpp"

#include "conversion.hpp"
#include "custom_versions.hpp"
#include "errors.hpp"
#include "keys.hpp"
#include "read/read.hpp"
#include "skiff/api/undo_trial.hpp"
#include "skiff/base/contain.hpp"
#include "skiff/base/fan_out.hpp"
#include "skiff/base/offload.hpp"
#include "skiff/registry/deletion.hpp"
#include "skiff/registry/tenant.hpp"
#include "write/allocations.hpp"
#include "write/encode.hpp"
#include "write/trial_objects.hpp"

namespace skiff::registry {
namespace {

// Another writer can only win a race outside the locks (another server, event expiry): rare.
constexpr int kMaxAttempts = 16;
constexpr Duration kRaceWait = 2ms;
// The controller makes a namespace's default account a moment after the namespace.
constexpr int kAccountAttempts = 400;
constexpr Duration kAccountWait = 5ms;

Written write_result(const Target& target, const Plan& plan, const ItemPtr& item) {
  Written out;
  out.item = plan.render ? plan.render(target, item) : served_item(*target.resource, item);
  out.created = plan.created;
  out.removed = plan.removed;
  out.brief = plan.removed && !returns_object(*target.resource);
  return out;
}

// Builds the response to a dry run or a no-op write.
Written uncommitted(const Target& target, const Plan& plan) {
  if (plan.response) {
    Written out;
    const bool stored = !plan.render && target.subresource != "scale" &&
                        target.subresource != "token" && target.subresource != "eviction";
    out.item = stored ? served_item(*target.resource, plan.response) : plan.response;
    out.created = plan.created;
    return out;
  }
  const store::Op& op = plan.ops.front();
  std::string json = op.value;
  if (op.expect.value_or(0) != 0 && op.revision_slot != store::kNoSlot) {
    json.insert(op.revision_slot, std::to_string(*op.expect));
  }
  return write_result(target, plan, make_item(op.key, std::move(json), 0, op.expect.value_or(0)));
}

// A verdict of the store in the words of the API.
Error explain(const Core& core, const Target& target, const Plan& plan, const Error& error,
              const store::Op& lost) {
  const api::Resource& served = *target.resource;
  const std::string name(keys::name_of(lost.key));
  switch (error.code) {
    case Code::conflict:
      return errors::modified(served, name);
    case Code::not_found:
      return errors::not_found(served, name);
    case Code::already_exists: {
      Error e = errors::already_exists(served, name);
      if (plan.generated) {
        e.message += ", the server was not able to generate a unique name for the object";
      }
      const auto item = core.store.get(lost.key);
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

// Gives a write back the document that its draft took.
void restore_document(Write& write, Plan& plan) {
  if (write.type == Write::Type::patch || write.type == Write::Type::remove) return;
  write.object = std::move(plan.document);
  if (!plan.encoded.empty()) {
    write.object = api::Object::wrap(nullptr, plan.encoded)->root();
  }
  if (!plan.is_object) return;
  to_served(*write.target.resource, write.object);
  for (const std::string_view name : {"resourceVersion", "uid"}) {
    write.object.member("metadata").erase(name);
  }
}

// Frees the document of a write unless a retry is likely to need it. That is much faster before the
// commit, while it is in the CPU's cache, and the next write reuses the memory.
void drop_document(const Core& core, const Write& write, Plan& plan) {
  const bool starts_over = write.type == Write::Type::patch || write.type == Write::Type::remove;
  const bool pinned =
      write.type == Write::Type::update && plan.operation == Operation::update && plan.pinned;
  // A local store rejects the creation of a key only because it exists, never as a conflict.
  const bool creates = write.type == Write::Type::create && plan.operation == Operation::create &&
                       plan.is_object && !core.options.shared;
  if (creates && plan.generated) plan.encoded = plan.ops.front().value;
  if (starts_over || pinned || creates) plan.document = {};
}

// Decides whether to retry, and adjusts the write for the next attempt.
bool should_retry(Write& write, Plan& plan, const Error& error) {
  const bool exists = error.code == Code::already_exists && plan.operation == Operation::create;
  // An apply to an object that was created concurrently.
  if (exists && write.type == Write::Type::patch) return true;
  const bool name_taken = exists && plan.generated;
  if (!name_taken && (error.code != Code::conflict || plan.pinned)) return false;
  restore_document(write, plan);
  if (name_taken) {
    write.object.member("metadata").erase("name");
    write.object.erase("status");
  }
  return true;
}

bool waits_for_service_account(const Core& core, const Write& write) {
  const Target& t = write.target;
  const bool pod = t.resource->is("", "pods");
  if (!core.has(Plugin::service_account)) return false;
  if (write.type != Write::Type::create || !t.subresource.empty() || !pod || t.ns.empty()) {
    return false;
  }
  const std::string& name = write.object["spec"]["serviceAccountName"].as_string();
  if (!name.empty() && name != "default") return false;
  return core.find("", "namespaces", "", t.ns) &&
         !core.find("", "serviceaccounts", t.ns, "default");
}

Task<void> wait_for_service_account(Core* core, const Write* write) {
  for (int i = 0; i < kAccountAttempts && waits_for_service_account(*core, *write); ++i) {
    co_await core->env.clock->sleep_for(kAccountWait);
  }
}

// NamespaceAutoProvision: the first object of a namespace makes it.
bool lacks_namespace(const Core& core, const Write& write) {
  const Target& t = write.target;
  return core.has(Plugin::namespace_auto_provision) && write.type == Write::Type::create &&
         !t.ns.empty() && !core.find("", "namespaces", "", t.ns);
}

Task<void> make_namespace(Core* core, std::string name) {
  Write write;
  write.type = Write::Type::create;
  write.target.resource = core->catalog.find("", "v1", "namespaces");
  write.object = Value::object({{"metadata", Value::object({{"name", name}})}});
  // If this fails, the object is rejected because its namespace is missing.
  WriteContext nobody;
  co_await write_one(core, std::move(write), std::move(nobody));
}

// Known before anything is sent: better at once than after a timeout.
Error no_quorum() {
  auto details = std::make_shared<ErrorDetails>();
  details->retry_after_seconds = 1;
  return {Code::unavailable,
          "nothing was written: this server has no quorum or cannot reach its datastore; reads may "
          "be stale",
          std::move(details)};
}

void committed(Core& core, const Target& target, const ItemPtr& item, const Plan& plan) {
  if (!plan.removed && strategy_of(keys::stored(*target.resource)).expires) {
    core.expiry.note(*item, core.options.event_ttl);
  }
}

// Copies the object if the write may be retried with other addresses; otherwise returns null.
Value copy_for_retry(const Core& core, const Write& write) {
  const api::Resource& resource = *write.target.resource;
  const bool takes = core.options.shared && resource.is("", "services");
  return takes ? write.object : Value();
}

Operation operation_of(const Write& write) {
  switch (write.type) {
    case Write::Type::create:
      return Operation::create;
    case Write::Type::remove:
      return Operation::remove;
    default:
      return Operation::update;
  }
}

bool needs_external_admission(const Core& core, const Write& write) {
  return core.admission && (converts_by_webhook(*write.target.resource) ||
                            core.admission->has_hooks(operation_of(write), write.target));
}

// Converts the existing object to the API version of the request.
Task<Result<void>> convert_replaced(Core* core, const Write* write, Plan* plan) {
  const Target& target = write->target;
  if (!converts_by_webhook(*target.resource) || write->type == Write::Type::create) {
    co_return Result<void>();
  }
  const auto item = core->store.get(keys::of(*target.resource, target.ns, target.name));
  if (!item) co_return Result<void>();  // the draft step reports the error
  std::vector<ItemPtr> items{served_item(*target.resource, *item)};
  SKIFF_CO_CHECK(co_await convert_items(core, target.resource, &items));
  plan->replaces = std::move(items.front());
  co_return Result<void>();
}

Task<Result<void>> run_mutating_admission(Core* core, const Write* write,
                                          const WriteContext* context, Plan* plan) {
  AdmissionRequest request = admission_request(*write, *context, *plan);
  Call call{*core, write->target, *request.resource, *context, plan->reservations};
  const auto admit = strategy_of(call.resource).admit;
  if (admit && plan->is_object && call.target.subresource.empty()) {
    // So a container that a webhook adds gets its token and its default limits too.
    request.readmit = [&] { return admit(call, plan->document, request.old); };
  }
  co_return co_await core->admission->mutate(request);
}

// About the memory of the documents that a write works on, in bytes. Some small requests can cause
// much work, such as custom resources with defaults and CEL rules; they count as large.
constexpr std::size_t kLargeWriteBytes = 128 * 1024;
std::size_t size_of_work(const Core& core, const Write& write) {
  constexpr std::size_t kExpansion = 4;  // from JSON to a document
  const Target& t = write.target;
  std::size_t bytes = write.object.footprint();
  if (!t.name.empty()) {
    const auto item = core.store.get(keys::of(*t.resource, t.ns, t.name));
    if (item) bytes += kExpansion * (*item)->value.size();
  }
  const bool evaluates = t.resource->custom || t.resource->group == "apiextensions.k8s.io" ||
                         t.resource->group == "admissionregistration.k8s.io";
  const bool copies = std::ranges::any_of(write.object.items(), [](const Value& operation) {
    constexpr std::string_view kOperation = "op";  // of a JSON patch
    return operation[kOperation].as_string() == "copy";
  });
  const bool amplifies = write.type != Write::Type::remove && (evaluates || copies);
  return amplifies ? std::max(bytes, kLargeWriteBytes) : bytes;
}

// Runs one or both halves of a plan, offloading their expensive steps if the write is large.
enum class Half : std::uint8_t { draft, finish, both };
Result<void> run_halves(Half half, Core& core, Write& write, const WriteContext& context,
                        Plan& plan) {
  if (half != Half::finish) SKIFF_CHECK(draft(core, write, context, plan));
  return half == Half::draft ? Result<void>() : finish(core, write, context, plan);
}

Task<Result<void>> offload_halves(Half half, Core* core, Write* write, const WriteContext* context,
                                  Plan* plan) {
  return run_offloading(context->user ? tenant_of(context->user->name) : std::string(),
                        [=] { return run_halves(half, *core, *write, *context, *plan); });
}

Result<void> check_no_version(const Plan& plan) {
  if (!plan.creates_with_version) return {};
  return bad_request("resourceVersion should not be set on objects to be created");
}

// Admits and validates the draft. Webhooks may write to the same object, so the locks are released
// meanwhile; the commit detects concurrent changes.
Task<Result<void>> prepare_with_admission(Core* core, Write* write, const WriteContext* context,
                                          Plan* plan, KeyLocks::Guard* guard,
                                          std::vector<std::string> keys) {
  SKIFF_CO_CHECK(co_await convert_replaced(core, write, plan));
  const bool large = size_of_work(*core, *write) >= kLargeWriteBytes;
  if (large) {
    SKIFF_CO_CHECK(co_await offload_halves(Half::draft, core, write, context, plan));
  } else {
    SKIFF_CO_CHECK(draft(*core, *write, *context, *plan));
  }
  *guard = {};
  SKIFF_CO_CHECK(co_await run_mutating_admission(core, write, context, plan));
  if (!keys.empty()) *guard = co_await core->locks.lock(keys);
  if (large || plan->document.footprint() >= kLargeWriteBytes) {
    SKIFF_CO_CHECK(co_await offload_halves(Half::finish, core, write, context, plan));
  } else {
    SKIFF_CO_CHECK(finish(*core, *write, *context, *plan));
  }
  *guard = {};
  const AdmissionRequest request = admission_request(*write, *context, *plan);
  if (plan->needs_permit) {
    SKIFF_CO_CHECK(co_await core->admission->permit(&request));
  }
  SKIFF_CO_CHECK(co_await core->admission->validate(request));
  SKIFF_CO_CHECK(check_no_version(*plan));
  if (!keys.empty()) *guard = co_await core->locks.lock(std::move(keys));
  co_return Result<void>();
}

Task<Result<void>> prepare_write(Core* core, Write* write, const WriteContext* context,
                                 Plan* plan) {
  const std::size_t bytes = size_of_work(*core, *write);
  if (bytes >= kLargeWriteBytes) {
    SKIFF_CO_CHECK(co_await offload_halves(Half::both, core, write, context, plan));
  } else {
    if (core->should_yield(bytes)) co_await yield();
    SKIFF_CO_CHECK(run_halves(Half::both, *core, *write, *context, *plan));
  }
  if (plan->needs_permit) {
    const AdmissionRequest request = admission_request(*write, *context, *plan);
    SKIFF_CO_CHECK(co_await core->admission->permit(&request));
  }
  co_return check_no_version(*plan);
}

// With several servers, reserves unique allocations before the object is written.
Task<Result<void>> take(Core* core, Plan* plan) {
  if (!core->options.shared || plan->reservations.taken().empty()) co_return Result<void>();
  std::string owner(keys::tail(plan->ops.front().key));
  std::vector<std::string> names = plan->reservations.taken();
  co_return co_await take_allocations(core, std::move(names), std::move(owner));
}

Task<void> settle_allocations(Core* core, Plan* plan, Result<ItemPtr> verdict) {
  // If the outcome is unknown, the repair loop releases unused allocations later.
  const bool unknown = !verdict && verdict.error().code == Code::unavailable;
  if (!core->options.shared || unknown) co_return;
  std::vector<std::string> names =
      verdict ? plan->reservations.released() : plan->reservations.taken();
  if (!names.empty()) co_await drop_allocations(core, std::move(names));
}

}  // namespace

Task<Result<Written>> write_one(Core* core, Write write, WriteContext context) {
  if (core->store.leader_role() == store::LeaderRole::none) co_return no_quorum();
  TrialObjects trial(core);
  const Revision undone = api::undo_trial_revision(context.manager, context.dry_run);
  if (undone > 0) co_await trial.load(&write, undone);
  if (undone <= 0 && lacks_namespace(*core, write)) co_await make_namespace(core, write.target.ns);
  if (waits_for_service_account(*core, write)) co_await wait_for_service_account(core, &write);
  const bool asks = needs_external_admission(*core, write);
  for (int attempt = 1;; ++attempt) {
    KeyLocks::Guard guard;
    std::vector<std::string> keys = keys_to_lock(*core, write);
    if (!keys.empty()) guard = co_await core->locks.lock(keys);
    Plan plan;
    Value original = copy_for_retry(*core, write);
    Result<void> ready;
    try {
      if (asks) {
        ready =
            co_await prepare_with_admission(core, &write, &context, &plan, &guard, std::move(keys));
      } else {
        ready = co_await prepare_write(core, &write, &context, &plan);
      }
    } catch (...) {
      ready = contain_exception(core->env, "registry", write.target.resource->plural);
    }
    if (!ready) {
      plan.reservations.settle(false);
      co_return ready.error();
    }
    if (plan.ops.empty() || plan.dry_run) {
      plan.reservations.settle(false);
      co_return uncommitted(write.target, plan);
    }
    if (const Result<void> took = co_await take(core, &plan); !took) {
      plan.reservations.settle(false);
      record_taken(*core, plan.reservations.taken());
      if (took.error().code != Code::already_exists || attempt == kMaxAttempts) {
        co_return took.error();
      }
      write.object = std::move(original);
      guard = {};
      co_await core->env.clock->sleep_for(kRaceWait);
      continue;
    }
    drop_document(*core, write, plan);
    std::vector<store::Op> ops = std::move(plan.ops);
    for (store::Op& op : ops) op.author = core->authors.of(context);
    const store::Op lost{.type = ops.front().type, .key = ops.front().key};
    const std::vector<Result<ItemPtr>> verdicts = co_await core->store.commit(std::move(ops));
    const Result<ItemPtr>& verdict = verdicts.front();
    plan.reservations.settle(verdict.has_value());
    co_await settle_allocations(core, &plan, verdict);
    if (verdict) {
      committed(*core, write.target, *verdict, plan);
      co_return write_result(write.target, plan, *verdict);
    }
    const Error error = explain(*core, write.target, plan, verdict.error(), lost);
    if (attempt == kMaxAttempts || !should_retry(write, plan, verdict.error())) co_return error;
    guard = {};
    co_await core->env.clock->sleep_for(kRaceWait);
  }
}

namespace {

// Creates take no lock, but later writes to the same name must follow them. Returns "" for other
// writes and for generated names.
std::string key_of_new(const Write& write) {
  const std::string& name = write.object["metadata"]["name"].as_string();
  if (write.type != Write::Type::create || !write.target.subresource.empty() || name.empty()) {
    return {};
  }
  return keys::of(*write.target.resource, write.target.ns, name);
}

// Writes of a batch that do not touch the same object, planned together.
struct Round {
  std::vector<std::size_t> members;
  std::vector<std::string> keys;
};

Round next_round(const Core& core, const std::vector<Write>& writes,
                 std::vector<std::size_t>& left) {
  Round round;
  std::set<std::string> seen;
  std::vector<std::size_t> later;
  for (const std::size_t i : left) {
    std::vector<std::string> keys = keys_to_lock(core, writes[i]);
    std::string created = key_of_new(writes[i]);
    const bool clash = (!created.empty() && seen.contains(created)) ||
                       std::any_of(keys.begin(), keys.end(),
                                   [&](const std::string& k) { return seen.contains(k); });
    // Order counts only among writes of one object; a later one waits for the next round.
    if (clash) {
      later.push_back(i);
    } else {
      round.members.push_back(i);
    }
    for (std::string& k : keys) {
      if (seen.insert(k).second && !clash) round.keys.push_back(std::move(k));
    }
    if (!created.empty()) seen.insert(std::move(created));
  }
  left = std::move(later);
  return round;
}

struct Pending {
  std::size_t write;
  std::size_t first_op;
  Plan plan;
};

// Writes of one object, in order.
Task<void> write_in_order(Core* core, std::vector<Write>* writes, std::vector<std::size_t> members,
                          const WriteContext* context, std::vector<Result<Written>>* results) {
  for (const std::size_t i : members) {
    (*results)[i] = co_await write_one(core, std::move((*writes)[i]), *context);
  }
}

// Writes a batch that needs dynamic admission, so that a slow call for one object does not delay
// the others.
Task<std::vector<Result<Written>>> write_with_async_admission(Core* core, std::vector<Write> writes,
                                                              WriteContext context) {
  std::vector<Result<Written>> results(writes.size(), Error{Code::internal, "not written"});
  std::map<std::string, std::vector<std::size_t>> by_object;
  for (std::size_t i = 0; i < writes.size(); ++i) {
    const std::vector<std::string> keys = keys_to_lock(*core, writes[i]);
    std::string key = keys.empty() ? key_of_new(writes[i]) : keys.front();
    if (key.empty()) key = std::to_string(i);
    by_object[std::move(key)].push_back(i);
  }
  TaskGroup group(core->env.executor);
  for (auto& [key, members] : by_object) {
    group.spawn("write " + key,
                contain(core->env, "registry", key,
                        write_in_order(core, &writes, std::move(members), &context, &results)));
  }
  co_await wait_for_all(&group);
  co_return results;
}

}  // namespace

Task<std::vector<Result<Written>>> write_many(Core* core, std::vector<Write> writes,
                                              WriteContext context) {
  std::vector<Result<Written>> results(writes.size(), Error{Code::internal, "not written"});
  if (core->store.leader_role() == store::LeaderRole::none) {
    std::fill(results.begin(), results.end(), no_quorum());
    co_return results;
  }
  if (std::any_of(writes.begin(), writes.end(),
                  [&](const Write& w) { return needs_external_admission(*core, w); })) {
    co_return co_await write_with_async_admission(core, std::move(writes), std::move(context));
  }
  const store::Author author = core->authors.of(context);
  std::vector<std::size_t> left(writes.size());
  for (std::size_t i = 0; i < left.size(); ++i) left[i] = i;
  std::vector<std::size_t> again;
  while (!left.empty()) {
    Round round = next_round(*core, writes, left);
    KeyLocks::Guard guard = co_await core->locks.lock(std::move(round.keys));
    std::vector<Pending> pending;
    std::vector<store::Op> ops;
    for (const std::size_t i : round.members) {
      Plan plan;
      Value original = copy_for_retry(*core, writes[i]);
      Result<void> ok;
      try {
        ok = co_await prepare_write(core, &writes[i], &context, &plan);
      } catch (...) {
        ok = contain_exception(core->env, "registry", writes[i].target.resource->plural);
      }
      if (!ok) {
        plan.reservations.settle(false);
        results[i] = ok.error();
      } else if (plan.ops.empty() || plan.dry_run) {
        plan.reservations.settle(false);
        results[i] = uncommitted(writes[i].target, plan);
      } else if (const Result<void> took = co_await take(core, &plan); !took) {
        plan.reservations.settle(false);
        record_taken(*core, plan.reservations.taken());
        results[i] = took.error();
        writes[i].object = std::move(original);
        if (took.error().code == Code::already_exists) again.push_back(i);
      } else {
        drop_document(*core, writes[i], plan);
        const std::size_t first = ops.size();
        for (store::Op& op : plan.ops) op.author = author;
        std::move(plan.ops.begin(), plan.ops.end(), std::back_inserter(ops));
        pending.push_back({i, first, std::move(plan)});
      }
    }
    if (ops.empty()) continue;
    std::vector<store::Op> shown(pending.size());
    for (std::size_t p = 0; p < pending.size(); ++p) shown[p].key = ops[pending[p].first_op].key;
    const std::vector<Result<ItemPtr>> verdicts = co_await core->store.commit(std::move(ops));
    for (std::size_t p = 0; p < pending.size(); ++p) {
      Pending& one = pending[p];
      const Target& target = writes[one.write].target;
      const Result<ItemPtr>& verdict = verdicts[one.first_op];
      one.plan.reservations.settle(verdict.has_value());
      co_await settle_allocations(core, &one.plan, verdict);
      if (verdict) {
        committed(*core, target, *verdict, one.plan);
        results[one.write] = write_result(target, one.plan, *verdict);
      } else {
        results[one.write] = explain(*core, target, one.plan, verdict.error(), shown[p]);
        if (should_retry(writes[one.write], one.plan, verdict.error())) again.push_back(one.write);
      }
    }
  }
  for (const std::size_t i : again) {
    results[i] = co_await write_one(core, std::move(writes[i]), context);
  }
  co_return results;
}

Task<Result<Listing>> remove_matching(Core* core, Target target, ListOptions which,
                                      DeleteOptions options, WriteContext context) {
  if (!target.resource->allows(api::kDeleteCollection)) {
    co_return errors::method_not_allowed(*target.resource, "deletecollection");
  }
  Listing listing;
  if (converts_by_webhook(*target.resource)) {
    SKIFF_CO_TRY(listing, co_await list_converted(core, target, which));
  } else {
    SKIFF_CO_TRY(listing, co_await read_list_at(core, target, which));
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
    auto deleting = write_many(core, std::exchange(writes, {}), context);
    const auto results = co_await std::move(deleting);
    for (const Result<Written>& r : results) {
      // A concurrent deletion counts as success.
      if (!failure && !r && r.error().code != Code::not_found) failure = r.error();
    }
  }
  if (failure) co_return *failure;
  co_return listing;
}

}  // namespace skiff::registry
