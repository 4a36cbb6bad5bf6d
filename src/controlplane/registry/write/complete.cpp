#include "write/complete.hpp"

#include "skiff/lib/base/log.hpp"
#include "storage/conversion.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"
#include "write/write.hpp"

namespace skiff::registry {
namespace {

// Runs plan->continuation for the committed `item`, and returns the result of the whole request.
// After a crash or a cancellation, the client has no response and repeats the request. Otherwise
// the kubelet or the pod garbage collector removes a pod that is left terminating.
Task<Result<Written>> continue_deletion(Core* core, const Target* target, const Plan* plan,
                                        WriteContext context, ItemPtr item) {
  Write rest{{.type = Write::Type::remove, .delete_options = plan->continuation->options}, *target};
  rest.target.subresource.clear();
  if (plan->continuation->on_change != Continuation::OnChange::proceed)
    rest.delete_options.resource_version = fmt::to_string(item->modified);
  // The first step was permitted, and a new leader would not repeat it.
  context.recheck_access = nullptr;
  context.leadership = nullptr;
  context.finishes_deletion = true;
  const bool is_delete =
      plan->operation == Operation::remove && plan->attempt.admitted != Admitted::all;
  const Origin origin = is_delete ? Origin::removal : Origin::continuation;
  const auto deleted = co_await write_one(core, std::move(rest), std::move(context), origin);
  if (deleted) co_return co_await write_result(core, target, plan, deleted->item);
  // Another writer may have removed the object first.
  const auto current = core->store.get(item->key);
  const bool gone =
      current ? (*current)->created != item->created : current.error().code == Code::not_found;
  if (gone) co_return co_await write_result(core, target, plan, std::move(item));
  // The first step is stored, so the error must not say that nothing was written.
  Error error = deleted.error();
  if (error.code == Code::unavailable) error.message = "the deletion has begun, but did not finish";
  co_return error;
}

// See Strategy::removed_with. The request's own object is gone, so a failure is only logged.
Task<Result<Written>> remove_companion(Core* core, const Target* target, const Plan* plan,
                                       WriteContext context, ItemPtr item) {
  const std::string_view plural = strategy_of(keys::hub(*target->resource)).removed_with;
  if (const ItemPtr companion = core->find("", plural, target->ns, target->name)) {
    Write removal{{Write::Type::remove},
                  {core->catalog.find("", "v1", plural), target->ns, target->name}};
    removal.delete_options.uid = object_of(companion)->uid();  // spares that of a new object
    context.recheck_access = nullptr;
    const auto deleted =
        co_await write_one(core, std::move(removal), std::move(context), Origin::continuation);
    const Code code = deleted.error().code;
    if (!deleted && code != Code::not_found && code != Code::conflict) {
      log::warn("registry", "failed to delete an object that belongs to a deleted one",
                {{"key", companion->key}, {"error", deleted.error()}});
    }
  }
  co_return co_await write_result(core, target, plan, std::move(item));
}

}  // namespace

Task<Result<Written>> complete(Core* core, const Target* target, const Plan* plan,
                               const WriteContext& context, ItemPtr item) {
  const Strategy& strategy = strategy_of(keys::hub(*target->resource));
  if (strategy.expires && !plan->removed) core->expiry.schedule(*item, core->options.event_ttl);
  if (plan->continuation) return continue_deletion(core, target, plan, context, std::move(item));
  if (plan->removed && !strategy.removed_with.empty())
    return remove_companion(core, target, plan, context, std::move(item));
  return write_result(core, target, plan, std::move(item));
}

bool was_overtaken(const Plan& plan, const Error& error) {
  return error.code == Code::conflict && plan.continuation &&
         plan.continuation->on_change == Continuation::OnChange::plan_again;
}

Task<Result<Written>> write_result(Core* core, const Target* target, const Plan* plan,
                                   ItemPtr item) {
  const api::Resource& served = *target->resource;
  if (plan->response) {
    const ItemPtr& response = plan->response;
    // In-process clients wait until their caches have reached the revision of a deletion.
    item = item ? make_item(item->key, with_revision(response->value, item->modified),
                            item->created, item->modified)
                : response;
    item = served_item(served, item);
  } else {
    if (!item) item = uncommitted_item(*plan->op);
    // It was just encoded. A removal repeats the stored bytes.
    if (served.custom || !plan->removed)
      std::atomic_ref(item->intact).store(true, std::memory_order_relaxed);
    if (served.custom) {
      SKIFF_CO_CHECK(
          co_await from_storage({core->admission}, target->resource, std::span(&item, 1)));
    }
    item = plan->render ? plan->render(*target, item) : served_item(served, item);
  }
  co_return Written{.item = std::move(item),
                    .created = plan->operation == Operation::create,
                    .removed = plan->removed,
                    .returns_status = plan->removed && !delete_returns_object(served)};
}

}  // namespace skiff::registry
