// The first and the last step in the plan for a custom object. Those between them know only the
// request's version.
#include "core/errors.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/lib/base/offload.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"
#include "write/plan.hpp"

namespace skiff::registry {

Task<Result<void>> read_custom(Core* core, const Target* target, Plan* plan,
                               KeyedMutex::Lock* lock) {
  const api::Resource& served = *target->resource;
  const auto item = core->store.get(keys::of(served, target->ns, target->name));
  if (!item && item.error().code != Code::not_found) co_return item.error();
  if (!item) co_return Result<void>();
  plan->custom.stored = plan->replaces = *item;
  if (converts_by_webhook(served) && version_of(served, **item) != &served) lock->reset();
  co_return co_await from_storage({core->admission}, target->resource, {&plan->replaces, 1});
}

bool is_stored_as_read(const api::Resource& served, const Plan& plan) {
  return !served.custom || (is_storage_version(served) && plan.custom.stored == plan.replaces);
}

bool changes_version(const api::Resource& served, const Plan& plan) {
  if (!served.custom) return false;
  return !is_storage_version(served) ||
         (plan.custom.stored && version_of(served, *plan.custom.stored) != &served);
}

ItemPtr uncommitted_item(const store::Op& op) {
  const Revision revision = op.expect.value_or(0);
  return make_item(op.key, fill_slot({op.value, op.revision_slot}, revision), 0, revision);
}

Result<void> to_storage(const Target& target, Plan& plan) {
  const api::Resource& served = *target.resource;
  if (!plan.op) return {};
  if (plan.removed) {
    // Watchers of other versions must not lose what the request's version lacks.
    if (!plan.response) plan.response = uncommitted_item(*plan.op);
    plan.op = erase_op(served, *with_current_schema(served, plan.custom.stored));
    return {};
  }
  if (!changes_version(served, plan)) return {};
  const api::ResourcePtr storage = target.resource.sibling(served.custom->stored);
  const ObjectPtr object = object_of(uncommitted_item(*plan.op));
  const ObjectPtr old = plan.custom.stored ? object_of(plan.custom.stored) : nullptr;
  std::optional<store::Op> op;
  SKIFF_CHECK(offload([&]() -> Result<void> {
    SKIFF_TRY(Value doc, plan.custom.conversions.convert(storage, object->root()));
    if (const auto pruned = api::decode(*storage->type, doc, nullptr); !pruned)
      return errors::internal("invalid converted object: " + pruned.error().message);
    // Readers expect the defaults in an object that is newer than its CRD.
    api::apply_defaults(*storage, doc);
    if (!old || doc != old->root() || object->managed_fields() != old->managed_fields())
      op = put_op(*storage, plan.op->key, doc, object->managed_fields(), plan.op->expect);
    return {};
  }));
  if (!op) plan.response = plan.render ? plan.render(target, plan.replaces) : plan.replaces;
  plan.op = std::move(op);
  return {};
}

// Upstream stores built-in objects as protobuf, so only the JSON of a custom object says whether
// etcd would take it. An object that is too large already must stay writable, and any deletable.
Result<void> fit_etcd_limit(const Core& core, const Write& write, Plan& plan) {
  constexpr std::size_t kLimit = std::size_t{1536} * 1024;
  if (!core.options.has_etcd_default_limit || !plan.op || plan.op->value.size() <= kLimit ||
      write.type == Write::Type::remove || plan.removed || plan.dry_run ||
      (plan.custom.stored && plan.custom.stored->value.size() > kLimit)) {
    return {};
  }
  // As upstream, only an apply needs its managedFields to fit.
  if (plan.content == Content::object && write.patch_type != api::PatchType::apply) {
    const api::Resource& storage = *write.target.resource->custom->stored;
    const ObjectPtr object = object_of(uncommitted_item(*plan.op));
    SKIFF_CHECK(offload(
        [&] { plan.op = put_op(storage, plan.op->key, object->root(), "", plan.op->expect); }));
    if (plan.op->value.size() <= kLimit) return {};
  }
  return Error{Code::internal, "etcdserver: request is too large"};  // clients match the text
}

}  // namespace skiff::registry
