// make_plan(): the stages of planning, and the webhook calls between them.
#include "skiff/api/apply.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/views/admission.hpp"
#include "skiff/controlplane/registry/tenant.hpp"
#include "skiff/lib/base/offload.hpp"
#include "storage/keys.hpp"
#include "write/plan.hpp"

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
         strategy_of(keys::hub(*write.target.resource)).create_on_update;
}

Task<Result<void>> run_mutating_admission(Core* core, const Write* write,
                                          const WriteContext* context, Plan* plan) {
  const AdmissionRequest request = admission_request(*write, *context, *plan);
  std::function<Result<void>()> reinvoke;
  Call call{*core, write->target, *request.resource, *context, plan->dependencies};
  if (request.object && plan->content == Content::object && call.target.subresource.empty()) {
    // So a container that a webhook adds gets its token and its default limits too.
    reinvoke = [&] { return run_mutating_plugins(call, plan->document, request.old); };
  }
  SKIFF_CO_CHECK(co_await core->chain.call_mutating_hooks(&request, std::move(reinvoke)));
  if (request.object) remove_repeated_owners(plan->document, *context);
  co_return Result<void>();
}

Task<Result<void>> resume_validation(Core* core, const Write* write, const WriteContext* context,
                                     Plan* plan) {
  const AdmissionRequest request = admission_request(*write, *context, *plan);
  co_return co_await core->chain.resume_validation(&request, &plan->validation);
}

constexpr std::size_t kExpansion = 4;  // from JSON to a document
constexpr std::size_t kLargeWriteBytes = 128 * 1024;

// As upstream, webhooks and policies do not see the deletion of a terminating CRD's objects. Their
// operator has often been removed together with the CRD.
bool is_definition_cleanup(const Write& write, const WriteContext& context) {
  const api::CompiledCrd* crd = write.target.resource->custom;
  return crd && crd->terminating && write.type == Write::Type::remove && context.user &&
         context.user->name ==
             "system:serviceaccount:kube-system:customresourcedefinition-controller";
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
  plan.dependencies.guards.push_back({store::Range::key(crd->key), crd->modified});
  plan.custom.definition = crd;
  target.resource = std::move(served);
  return {};
}

// Finishes an admitted Binding, Eviction or TokenRequest for the newest version of its object.
Result<void> evaluate(Core& core, const Write& write, const WriteContext& context, Plan& plan) {
  if (!plan.replaces) return finish(core, write, context, plan);  // reports the missing object
  // Another object of that name has not been admitted, so the commit must fail for it.
  const auto current = core.store.get(plan.replaces->key);
  if (current && (*current)->created == plan.replaces->created) plan.replaces = *current;
  return finish(core, write, context, plan);
}

// Whether two versions of a CRD differ at most in their status, labels and the like.
bool is_same_definition(const ItemPtr& a, const ItemPtr& b) {
  const ObjectPtr first = object_of(a), second = object_of(b);
  return a->created == b->created && first->deleting() == second->deleting() &&
         api::object_meta(first->root()).generation() ==
             api::object_meta(second->root()).generation();
}

// Brings a plan that hooks have admitted up to date without calling them. Returns false if that is
// impossible, because its object or CRD has changed, or an address or port in it has been taken.
Result<bool> renew(Core& core, Write& write, const WriteContext& context, Plan& plan) {
  const Dependencies earlier = std::exchange(plan.dependencies, {});
  const auto current = core.store.get(plan.op->key);
  if (plan.content == Content::request) {
    if (!current || (*current)->created != plan.replaces->created) return false;
    plan.op.reset();
    plan.removed = false;
    plan.continuation.reset();
    SKIFF_CHECK(evaluate(core, write, context, plan));
    return true;
  }
  if (plan.op->expect != (current ? (*current)->modified : 0)) return false;
  Target& target = write.target;
  if (target.resource->namespaced) target.ns = keys::namespace_of(plan.op->key);
  if (const ItemPtr definition = plan.custom.definition) {
    SKIFF_CHECK(use_current_definition(core, target, plan));
    if (!is_same_definition(definition, plan.custom.definition)) return false;
  }
  if (!core.services.take_again(earlier, plan.dependencies)) return false;
  if (!plan.validation.only_hooks)
    SKIFF_CHECK(core.chain.renew(admission_request(write, context, plan)));
  return true;
}

// Like draft(), but can be repeated if it ends with api::kConvertFirst.
Result<void> draft_repeatably(Core& core, Write& write, const WriteContext& context, Plan& plan) {
  if (!converts_by_webhook(*write.target.resource)) return draft(core, write, context, plan);
  Value request = write.object;
  std::vector<std::string> warnings;
  WriteContext attempt = context;
  attempt.warnings = &warnings;
  Result<void> drafted = draft(core, write, attempt, plan);
  if (drafted.error().reason == api::kConvertFirst) {
    write.object = std::move(request);
  } else {
    for (std::string& warning : warnings) context.warn(std::move(warning));
  }
  return drafted;
}

// Like finish(). Upstream restricts nodes before it validates, so that refusal takes precedence.
Result<void> finish_or_forbid(Core& core, const Write& write, const WriteContext& context,
                              Plan& plan) {
  Result<void> finished = finish(core, write, context, plan);
  if (!finished && finished.error().code == Code::invalid && context.user && !context.bootstrap)
    SKIFF_CHECK(core.chain.restrict_node(admission_request(write, context, plan)));
  return finished;
}

// What a plan has to wait for before it can advance.
enum class Awaits : std::uint8_t { nothing, conversion, mutating_hooks, validating_hooks };

Result<Awaits> run_stages(Core& core, Write& write, const WriteContext& context, Plan& plan) {
  if (plan.stage == Stage::requested) {
    SKIFF_CHECK(draft_repeatably(core, write, context, plan));
    plan.stage = Stage::drafted;
    if (plan.validation.with_hooks && plan.attempt.admitted == Admitted::no)
      return Awaits::mutating_hooks;
  }
  if (plan.stage == Stage::drafted) {
    if (plan.content != Content::request) SKIFF_CHECK(finish_or_forbid(core, write, context, plan));
    SKIFF_CHECK(admit(core, write, context, plan));
    plan.stage = Stage::admitted;
    if (plan.validation.suspended) return Awaits::validating_hooks;
  }
  if (plan.as_sent.has_version) {
    return Error{Code::internal, "resourceVersion should not be set on objects to be created"};
  }
  if (write.target.resource->custom) {
    SKIFF_CHECK(to_storage(write.target, plan));
    SKIFF_CHECK(fit_etcd_limit(core, write, plan));
  }
  if (plan.content == Content::request) SKIFF_CHECK(evaluate(core, write, context, plan));
  plan.stage = Stage::done;
  return Awaits::nothing;
}

// Advances the plan until it is done, or needs a webhook. After a conversion, the stage that asked
// for it runs again.
Result<Awaits> advance_plan(Core& core, Write& write, const WriteContext& context, Plan& plan) {
  Result<Awaits> awaits = run_stages(core, write, context, plan);
  if (awaits.error().reason == api::kConvertFirst) return Awaits::conversion;
  return awaits;
}

}  // namespace

bool needs_external_admission(const Core& core, const Write& write) {
  if (!core.admission) return false;
  return core.chain.has_hooks(operation_of(write), write.target) ||
         (may_turn_into_create(write) && core.chain.has_hooks(Operation::create, write.target));
}

// Some small requests can cause much work, such as those with CEL rules; they count as large.
std::size_t size_of_work(const Core& core, const Write& write) {
  const Target& t = write.target;
  std::size_t bytes = write.object.footprint();
  if (!t.name.empty()) {
    const auto item = core.store.get(keys::of(*t.resource, t.ns, t.name));
    if (item) bytes += kExpansion * (*item)->value.size();
  }
  const bool evaluates = t.resource->group == "apiextensions.k8s.io" ||
                         t.resource->group == "admissionregistration.k8s.io";
  const bool copies = std::ranges::any_of(write.object.items(), [](const Value& operation) {
    return api::admissionv1::PatchOperation(operation).op() == "copy";
  });
  const bool amplifies = write.type != Write::Type::remove && (evaluates || copies);
  return amplifies ? std::max(bytes, kLargeWriteBytes) : bytes;
}

Task<Result<void>> make_plan(Core* core, Write* write, const WriteContext* context, Plan* plan,
                             KeyedMutex::Lock* lock) {
  const std::vector<std::string> keys = keys_to_lock(*core, *write);
  if (!keys.empty()) *lock = co_await core->locks.lock_all(keys);
  if (plan->stage == Stage::done) {
    SKIFF_CO_TRY(const bool renewed, renew(*core, *write, *context, *plan));
    if (renewed) co_return Result<void>();
    *plan = Plan{.attempt = plan->attempt};
  }
  Target& target = write->target;
  if (target.resource->custom) SKIFF_CO_CHECK(use_current_definition(*core, target, *plan));
  plan->validation.with_hooks = plan->attempt.admitted != Admitted::all &&
                                !is_definition_cleanup(*write, *context) &&
                                needs_external_admission(*core, *write);
  if (target.resource->custom && write->type != Write::Type::create) {
    SKIFF_CO_CHECK(co_await read_custom(core, &target, plan, lock));
  }
  plan->work_bytes = size_of_work(*core, *write);
  // A CRD's schema can make a small object expensive, and so can the patterns in device selectors.
  const bool uses_schema =
      (target.resource->custom || target.resource->group == "resource.k8s.io") &&
      write->type != Write::Type::remove;
  Awaits awaits = Awaits::nothing;
  const auto advance = [&]() -> Result<void> {
    SKIFF_TRY(awaits, advance_plan(*core, *write, *context, *plan));
    return {};
  };
  for (;;) {
    if (!keys.empty() && !*lock) *lock = co_await core->locks.lock_all(keys);
    // A webhook may have enlarged the document. After admission, only to_storage() uses a worker.
    const bool large = std::max(plan->work_bytes, plan->document.footprint()) >= kLargeWriteBytes;
    const bool converts = changes_version(*target.resource, *plan);
    if ((plan->stage != Stage::admitted || converts) && (large || uses_schema)) {
      auto tenant = context->user ? tenant_of(context->user->name) : "";
      const auto placement = large ? StepPlacement::worker : StepPlacement::loop_first;
      SKIFF_CO_CHECK(co_await run_offloading(std::move(tenant), advance, placement));
    } else {
      SKIFF_CO_CHECK(advance());
    }
    if (awaits == Awaits::nothing) co_return Result<void>();
    // A webhook may write to the same object. The commit detects that.
    lock->reset();
    if (awaits == Awaits::conversion) {
      co_await plan->custom.conversions.call_webhook(core->admission);
    } else if (awaits == Awaits::mutating_hooks) {
      SKIFF_CO_CHECK(co_await run_mutating_admission(core, write, context, plan));
    } else {
      SKIFF_CO_CHECK(co_await resume_validation(core, write, context, plan));
    }
  }
}

}  // namespace skiff::registry
