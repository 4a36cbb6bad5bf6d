#include "controller_ref_manager.hpp"

#include "skiff/api/editors/meta.hpp"
#include "writes.hpp"

namespace skiff::controllers {
namespace {

using AnyInformer = client::TypedInformer<metav1::PartialObjectMetadata>;
using AnyObject = Ptr<metav1::PartialObjectMetadata>;

std::string orphan_key(const std::string& ns) { return "orphans in " + ns; }

}  // namespace

void index_by_controller(Informer& informer) {
  informer.add_index(kByController, [](const api::Object& object) {
    const metav1::OwnerReference owner = api::controller_of(api::ObjectView(object.root()));
    return std::vector<std::string>{owner.is_set() ? owner.uid() : orphan_key(object.ns())};
  });
}

bool is_controller_of(api::ObjectView owner, api::ObjectView object) {
  const metav1::OwnerReference reference = api::controller_of(object);
  return reference.is_set() && reference.uid() == owner.uid() && reference.name() == owner.name() &&
         object.ns() == owner.ns();
}

ClaimAction claim_action(api::ObjectView owner, api::ObjectView object, bool matches) {
  const bool controlled = api::controller_of(object).is_set();
  if (controlled && !is_controller_of(owner, object)) return ClaimAction::ignore;
  if (controlled && matches) return ClaimAction::keep;
  if (owner.deleting()) return ClaimAction::ignore;
  if (controlled) return ClaimAction::release;
  return matches && !object.deleting() ? ClaimAction::adopt : ClaimAction::ignore;
}

BaseControllerRefManager::BaseControllerRefManager(LoopController& loop, Informer& owners,
                                                   Informer& children, std::string_view kind,
                                                   SelectorOf selector_of, Duration max_delay,
                                                   std::string finalizer)
    : loop_(loop),
      owners_(&owners),
      children_(&children),
      kind_(kind),
      selector_of_(selector_of),
      finalizer_(std::move(finalizer)),
      max_delay_(max_delay) {
  index_by_controller(children);
  loop.on_change(AnyInformer(children), [this](const AnyObject&, const AnyObject& child) {
    if (child && !api::controller_of(*child).is_set() && !child->deleting())
      enqueue_adopters(*child);
  });
}

void BaseControllerRefManager::reconciles_owners() {
  loop_.on_change(AnyInformer(*owners_), [this](const AnyObject& previous,
                                                const AnyObject& current) {
    const bool same_spec = previous && current && previous->generation() == current->generation();
    loop_.enqueue(current ? current : previous, same_spec ? batch_delay(*current) : Duration{});
  });
}

Duration BaseControllerRefManager::batch_delay(api::ObjectView owner) const {
  return std::min(batch_period(children_->count_by_index(kByController, owner.uid())), max_delay_);
}

void BaseControllerRefManager::enqueue_batched(api::ObjectView owner) {
  loop_.enqueue(owner.key(), batch_delay(owner));
}

void BaseControllerRefManager::enqueue_adopters(api::ObjectView orphan) {
  for (const ObjectPtr& object : owners_->in_namespace(orphan.ns())) {
    const api::ObjectView owner(object->root());
    const auto selector = selector_of_(owner);
    if (selector && !selector->empty() && selector->matches(orphan.labels().json())) {
      enqueue_batched(owner);
    }
  }
}

std::vector<ObjectPtr> BaseControllerRefManager::children_of(api::ObjectView owner) const {
  std::vector<ObjectPtr> children = children_->by_index(kByController, owner.uid());
  std::erase_if(children, [&](const ObjectPtr& child) {
    return !is_controller_of(owner, api::ObjectView(child->root()));
  });
  return children;
}

std::vector<ObjectPtr> BaseControllerRefManager::candidates(api::ObjectView owner) const {
  std::vector<ObjectPtr> out = children_of(owner);
  const std::vector<ObjectPtr> orphans = children_->by_index(kByController, orphan_key(owner.ns()));
  out.insert(out.end(), orphans.begin(), orphans.end());
  return out;
}

Task<Result<std::vector<ObjectPtr>>> BaseControllerRefManager::claim(ObjectPtr owner,
                                                                     Outcome* outcome) {
  const api::ObjectView view(owner->root());
  SKIFF_CO_TRY(const api::LabelSelector selector, selector_of_(view));
  std::vector<ObjectPtr> kept, changed;
  for (const ObjectPtr& object : candidates(view)) {
    const ClaimAction action =
        claim_action(view, api::ObjectView(object->root()), selector.matches(object->labels()));
    if (action != ClaimAction::ignore)
      (action == ClaimAction::keep ? kept : changed).push_back(object);
  }
  SKIFF_CO_TRY(const auto adopted, co_await adopt_or_release(owner, std::move(changed), outcome));
  kept.insert(kept.end(), adopted.begin(), adopted.end());
  co_return kept;
}

Task<Result<std::vector<ObjectPtr>>> BaseControllerRefManager::adopt_or_release(
    ObjectPtr owner, std::vector<ObjectPtr> objects, Outcome* outcome) {
  std::vector<ObjectPtr> claimed, to_adopt, to_release;
  for (const ObjectPtr& object : objects) {
    const bool controlled = api::controller_of(api::ObjectView(object->root())).is_set();
    (controlled ? to_release : to_adopt).push_back(object);
  }
  if (!to_release.empty()) SKIFF_CO_CHECK(co_await release(owner, std::move(to_release), outcome));
  if (!to_adopt.empty()) {
    SKIFF_CO_CHECK(co_await adopt(owner, std::move(to_adopt), outcome, &claimed));
  }
  co_return claimed;
}

Task<Result<void>> BaseControllerRefManager::adopt(ObjectPtr owner, std::vector<ObjectPtr> orphans,
                                                   Outcome* outcome,
                                                   std::vector<ObjectPtr>* adopted) {
  Ref at = owners_->ref().at(owner->key());
  SKIFF_CO_TRY(const ObjectPtr fresh, co_await loop_.context().client->get(at));
  if (fresh->uid() != owner->uid() || fresh->deleting()) {
    co_return Error{Code::conflict, fmt::format("{} {} was deleted and cannot adopt dependents",
                                                kind_, owner->key().to_string())};
  }
  Change change = [&](api::Editor<metav1::ObjectMeta> metadata) {
    // The orphan may name this owner already, though not as its controller.
    metadata.owner_references().erase_if(
        [&](auto reference) { return reference.uid() == owner->uid(); });
    metadata.owner_references().add(controller_reference(api::ObjectView(owner->root())));
    if (!finalizer_.empty() && !metadata.view().finalizers().contains(finalizer_)) {
      metadata.finalizers().add(finalizer_);
    }
  };
  co_return co_await update_all(std::move(orphans), std::move(change), outcome, adopted);
}

Task<Result<void>> BaseControllerRefManager::release(ObjectPtr owner,
                                                     std::vector<ObjectPtr> children,
                                                     Outcome* outcome) {
  Change change = [&](api::Editor<metav1::ObjectMeta> metadata) {
    metadata.owner_references().erase_if(
        [&](auto reference) { return reference.uid() == owner->uid(); });
    metadata.finalizers().erase_if([&](const std::string& name) { return name == finalizer_; });
  };
  co_return co_await update_all(std::move(children), std::move(change), outcome, nullptr);
}

// Copies only one batch of objects at a time, because there can be tens of thousands.
Task<Result<void>> BaseControllerRefManager::update_all(std::vector<ObjectPtr> objects,
                                                        Change change, Outcome* outcome,
                                                        std::vector<ObjectPtr>* written) {
  Result<void> overall;
  for (auto at = objects.begin(); at != objects.end();) {
    std::vector<Write> writes;
    for (; at != objects.end() && std::ssize(writes) < kWritesPerBatch; ++at) {
      Document<metav1::PartialObjectMetadata> next((*at)->root());
      change(next.edit().metadata());
      writes.push_back(update_write(children_->ref(), std::move(next)));
    }
    const auto results = co_await loop_.context().client->batch(std::move(writes));
    for (const auto& result : results) {
      if (result) {
        outcome->wrote(*children_, **result);
        if (written != nullptr) written->push_back(*result);
      } else if (overall && result.error().code != Code::not_found) {
        overall = result.error();
      }
    }
  }
  co_return overall;
}

}  // namespace skiff::controllers
