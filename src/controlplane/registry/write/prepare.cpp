// Plans one attempt of a write, with dynamic admission where it applies.
#include "read/custom_versions.hpp"
#include "skiff/api/views/admission.hpp"
#include "skiff/controlplane/registry/tenant.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/offload.hpp"
#include "skiff/lib/base/offload_batch.hpp"
#include "storage/conversion.hpp"
#include "storage/keys.hpp"
#include "write/batch.hpp"

namespace skiff::registry {
namespace {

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

// Whether an update or patch creates the object if it does not exist.
bool may_turn_into_create(const Write& write) {
  if (!write.target.subresource.empty()) return false;
  if (write.type == Write::Type::patch) return write.patch_type == api::PatchType::apply;
  return write.type == Write::Type::update &&
         strategy_of(keys::stored(*write.target.resource)).create_on_update;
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
  const AdmissionRequest request = admission_request(*write, *context, *plan);
  std::function<Result<void>()> reinvoke;
  Call call{*core, write->target, *request.resource, *context, plan->reservations};
  if (request.object && plan->is_object && call.target.subresource.empty()) {
    // So a container that a webhook adds gets its token and its default limits too.
    reinvoke = [&] { return run_mutating_plugins(call, plan->document, request.old); };
  }
  co_return co_await core->chain.call_mutating_hooks(&request, std::move(reinvoke));
}

Task<Result<void>> resume_validation(Core* core, const Write* write, const WriteContext* context,
                                     Plan* plan) {
  const AdmissionRequest request = admission_request(*write, *context, *plan);
  co_return co_await core->chain.resume_validation(&request, &plan->validation);
}

constexpr std::size_t kExpansion = 4;  // from JSON to a document
constexpr std::size_t kTypicalRequestBytes = 4096;
constexpr std::size_t kLargeWriteBytes = 128 * 1024;

// Smaller writes take less time than handing their steps to another thread.
constexpr std::size_t kMinBatchedBytes = 4096;

// Estimates the memory of the documents that a write works on, in bytes. Some small requests can
// cause much work, such as custom resources with defaults and CEL rules; they count as large.
std::size_t size_of_work(const Core& core, const Write& write) {
  const Target& t = write.target;
  std::size_t bytes = write.object.footprint();
  if (!t.name.empty()) {
    const auto item = core.store.get(keys::of(*t.resource, t.ns, t.name));
    if (item) bytes += kExpansion * (*item)->value.size();
  }
  const bool evaluates = t.resource->custom || t.resource->group == "apiextensions.k8s.io" ||
                         t.resource->group == "admissionregistration.k8s.io";
  const bool copies = std::ranges::any_of(write.object.items(), [](const Value& operation) {
    return api::admissionv1::PatchOperation(operation).op() == "copy";
  });
  const bool amplifies = write.type != Write::Type::remove && (evaluates || copies);
  return amplifies ? std::max(bytes, kLargeWriteBytes) : bytes;
}

// The phases of a plan to run.
enum class Phase : std::uint8_t { draft, finish, both };
Result<void> run_phases(Phase phase, Core& core, Write& write, const WriteContext& context,
                        Plan& plan) {
  if (phase != Phase::finish) SKIFF_CHECK(draft(core, write, context, plan));
  return phase == Phase::draft ? Result<void>() : finish(core, write, context, plan);
}

Task<Result<void>> offload_phases(Phase phase, Core* core, Write* write,
                                  const WriteContext* context, Plan* plan) {
  return run_offloading(context->user ? tenant_of(context->user->name) : std::string(),
                        [=] { return run_phases(phase, *core, *write, *context, *plan); });
}

Result<void> check_no_version(const Plan& plan) {
  if (!plan.creates_with_version) return {};
  return bad_request("resourceVersion should not be set on objects to be created");
}

// Admits and validates the draft. Webhooks may write to the same object, so the locks are released
// meanwhile; the commit detects concurrent changes.
Task<Result<void>> prepare_with_admission(Core* core, Write* write, const WriteContext* context,
                                          Plan* plan, KeyedMutex::Lock* guard,
                                          const std::vector<std::string>* keys) {
  plan->validation.with_hooks = true;
  SKIFF_CO_CHECK(co_await convert_replaced(core, write, plan));
  const bool large = size_of_work(*core, *write) >= kLargeWriteBytes;
  if (large) {
    SKIFF_CO_CHECK(co_await offload_phases(Phase::draft, core, write, context, plan));
  } else {
    SKIFF_CO_CHECK(draft(*core, *write, *context, *plan));
  }
  guard->reset();
  SKIFF_CO_CHECK(co_await run_mutating_admission(core, write, context, plan));
  if (!keys->empty()) *guard = co_await core->locks.lock_all(*keys);
  // As upstream, a Binding, Eviction or TokenRequest is admitted before it is evaluated: a webhook
  // may act on an eviction that the disruption budget refuses for now.
  const bool is_request = plan->operation == Operation::create && !plan->is_object;
  if (is_request) {
    SKIFF_CO_CHECK(admit(*core, *write, *context, *plan));
  } else if (large || plan->document.footprint() >= kLargeWriteBytes) {
    SKIFF_CO_CHECK(co_await offload_phases(Phase::finish, core, write, context, plan));
  } else {
    SKIFF_CO_CHECK(finish(*core, *write, *context, *plan));
  }
  guard->reset();
  SKIFF_CO_CHECK(co_await resume_validation(core, write, context, plan));
  SKIFF_CO_CHECK(check_no_version(*plan));
  if (!keys->empty()) *guard = co_await core->locks.lock_all(*keys);
  if (!is_request) co_return Result<void>();
  // Another object of that name has not been admitted, so the commit must fail for it.
  const auto current = core->store.get(plan->replaces->key);
  if (current && (*current)->created == plan->replaces->created) plan->replaces = *current;
  co_return complete(*core, *write, *context, *plan);
}

Task<Result<void>> prepare_write(Core* core, PendingWrite* job, const WriteContext* context) {
  Write* write = &job->write;
  Plan* plan = &job->plan;
  if (plan->batched) {
    if (!*plan->batched) co_return *plan->batched;
    SKIFF_CO_CHECK(admit(*core, *write, *context, *plan));
  } else if (job->work_bytes >= kLargeWriteBytes) {
    SKIFF_CO_CHECK(co_await offload_phases(Phase::both, core, write, context, plan));
  } else {
    if (core->work.add(job->work_bytes)) co_await yield();
    SKIFF_CO_CHECK(run_phases(Phase::both, *core, *write, *context, *plan));
  }
  if (plan->validation.suspended) {
    SKIFF_CO_CHECK(co_await resume_validation(core, write, context, plan));
  }
  co_return check_no_version(*plan);
}

// The CRD may have changed since the request was routed, or before that without this server
// knowing. An outdated schema would silently prune new fields.
Result<void> use_current_definition(Core& core, Target& target, Plan& plan) {
  const api::Resource& routed = *target.resource;
  const std::string name = std::string(routed.plural) + '.' + std::string(routed.group);
  const ItemPtr crd = core.find("apiextensions.k8s.io", "customresourcedefinitions", "", name);
  api::ResourcePtr served = core.catalog.find(routed.group, routed.version, routed.plural);
  if (!crd || !served) {
    return Error{Code::not_found, "the server could not find the requested resource"};
  }
  plan.reservations.require({store::Range::key(crd->key), crd->modified});
  target.resource = std::move(served);
  return {};
}

Task<Result<void>> fail_to_prepare(Error error) { co_return error; }

void begin_attempt(PendingWrite& job) {
  job.plan.charged_pod = job.charged_pod;
  job.admitted_at.reset();
  const Write& write = job.write;
  const bool consumed = write.type == Write::Type::create || write.type == Write::Type::update;
  if (!consumed || !job.original.empty()) return;
  job.original.reserve(std::min(job.work_bytes / kExpansion, kTypicalRequestBytes));
  api::append_json(job.original, write.object);
}

// Deletions and requests such as a Binding have no steps that are worth it. Other writes of custom
// resources count as large.
bool is_batchable(const Core& core, const PendingWrite& job) {
  const Write& write = job.write;
  const bool is_request = write.type == Write::Type::create && !write.target.subresource.empty();
  return job.stage == PendingWrite::Stage::selected && write.type != Write::Type::remove &&
         !is_request && job.work_bytes >= kMinBatchedBytes && job.work_bytes < kLargeWriteBytes &&
         !needs_external_admission(core, write);
}

}  // namespace

bool needs_external_admission(const Core& core, const Write& write) {
  if (!core.admission) return false;
  return converts_by_webhook(*write.target.resource) ||
         core.chain.has_hooks(operation_of(write), write.target) ||
         (may_turn_into_create(write) && core.chain.has_hooks(Operation::create, write.target));
}

bool measure_round(Batch& batch) {
  std::size_t batchable = 0;
  for (PendingWrite& job : batch.jobs) {
    if (job.stage != PendingWrite::Stage::selected) continue;
    job.work_bytes = size_of_work(*batch.core, job.write);
    if (is_batchable(*batch.core, job)) ++batchable;
  }
  return !batch.context.bootstrap && should_batch(batchable);
}

Task<void> plan_batched(Batch* batch) {
  return run_batched(batch->jobs.size(), [batch](std::size_t index) {
    Core& core = *batch->core;
    PendingWrite& job = batch->jobs[index];
    if (!is_batchable(core, job)) return;
    Result<void> result;
    try {
      begin_attempt(job);
      result = draft(core, job.write, batch->context, job.plan);
      if (result) result = complete(core, job.write, batch->context, job.plan);
    } catch (const std::exception&) {
      result = contain_exception(core.env, "registry", job.write.target.resource->plural);
    }
    job.plan.batched.emplace(std::move(result));
  });
}

// Not a coroutine itself: every write passes here, and a frame is an allocation.
Task<Result<void>> prepare(Batch* batch, PendingWrite* job, const std::vector<std::string>* keys) {
  Core* core = batch->core;
  Write& write = job->write;
  if (job->plan.batched) return prepare_write(core, job, &batch->context);
  begin_attempt(*job);
  if (write.target.resource->custom) {
    const Result<void> found = use_current_definition(*core, write.target, job->plan);
    if (!found) return fail_to_prepare(found.error());
  }
  if (!needs_external_admission(*core, write)) return prepare_write(core, job, &batch->context);
  job->admitted_at = core->store.revision();
  return prepare_with_admission(core, &write, &batch->context, &job->plan, &batch->locks, keys);
}

}  // namespace skiff::registry
