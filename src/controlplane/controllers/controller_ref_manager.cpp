#include "controller_ref_manager.hpp"

#include "pod_index.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/base/pacer.hpp"
#include "writes.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kBySelector = "selector";

using AnyInformer = client::TypedInformer<metav1::PartialObjectMetadata>;
using AnyObject = Ptr<metav1::PartialObjectMetadata>;

std::string orphan_key(const std::string& ns) { return "orphans in " + ns; }
std::string large_selector_key(const std::string& ns) { return "large selectors in " + ns; }

bool is_large(const api::LabelSelector& selector) {
  std::size_t terms = 0;
  for (const auto& requirement : selector.requirements()) terms += 1 + requirement.values.size();
  return terms > 64;
}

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
                                                   Informer& children, SelectorOf selector_of,
                                                   Duration max_delay, std::string finalizer)
    : loop_(loop),
      owners_(&owners),
      children_(&children),
      selector_of_(selector_of),
      finalizer_(std::move(finalizer)),
      max_delay_(max_delay) {
  index_by_controller(children);
  owners.add_index(kBySelector, [selector_of](const api::Object& object) {
    const auto selector = selector_of(api::ObjectView(object.root()));
    if (!selector || selector->empty()) return std::vector<std::string>();
    return is_large(*selector) ? std::vector{large_selector_key(object.ns())}
                               : selector_keys(object.ns(), *selector);
  });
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

// This runs for each event and cannot yield, so it parses only a few small selectors. The other
// owners compare theirs when they are reconciled, with all new orphans at once.
void BaseControllerRefManager::enqueue_adopters(api::ObjectView orphan) {
  Budget selectors(256);
  for (const std::string& key : selector_lookup_keys(orphan)) {
    for (const ObjectPtr& object : owners_->by_index(kBySelector, key)) {
      const api::ObjectView owner(object->root());
      if (selectors.spend(1)) {
        const auto selector = selector_of_(owner);
        if (!selector || !selector->matches(orphan.labels().json())) continue;
      }
      enqueue_batched(owner);
    }
  }
  // Without a delay, each of a series of orphans would have these parsed again.
  for (const ObjectPtr& object : owners_->by_index(kBySelector, large_selector_key(orphan.ns())))
    loop_.enqueue(api::ObjectView(object->root()).key(), 2s);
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
  YieldCounter requirements(100'000);
  for (const ObjectPtr& object : candidates(view)) {
    const ClaimAction action =
        claim_action(view, api::ObjectView(object->root()), selector.matches(object->labels()));
    if (action != ClaimAction::ignore)
      (action == ClaimAction::keep ? kept : changed).push_back(object);
    if (requirements.add(selector.requirements().size())) co_await yield();
  }
  SKIFF_CO_TRY(const auto adopted, co_await adopt_or_release(owner, std::move(changed), outcome));
  kept.insert(kept.end(), adopted.begin(), adopted.end());
  co_return kept;
}

Task<Result<std::vector<ObjectPtr>>> BaseControllerRefManager::adopt_or_release(
    ObjectPtr owner, std::vector<ObjectPtr> objects, Outcome* outcome) {
  const auto is_orphan = [](const ObjectPtr& object) {
    return !api::controller_of(api::ObjectView(object->root())).is_set();
  };
  if (std::ranges::any_of(objects, is_orphan)) {
    SKIFF_CO_TRY(const ObjectPtr fresh,
                 co_await loop_.context().client->get(owners_->ref().at(owner->key())));
    if (fresh->uid() != owner->uid() || fresh->deleting())
      co_return Error{Code::conflict, "failed to adopt dependents: their owner was deleted"};
  }
  std::vector<ObjectPtr> adopted;
  std::optional<Error> error;
  // Copies only one batch of objects at a time, because there can be tens of thousands.
  for (auto at = objects.begin(); at != objects.end();) {
    std::vector<Write> writes;
    Budget memory(kMaxBatchBytes);
    for (; at != objects.end() && std::ssize(writes) < kWritesPerBatch && !memory.exceeded();
         ++at) {
      writes.push_back(ownership_change(api::ObjectView(owner->root()), **at));
      memory.spend(writes.back().object.footprint());
    }
    const auto results = co_await loop_.context().client->batch(std::move(writes));
    for (const auto& result : results) {
      if (result) {
        outcome->wrote(*children_, **result);
        if (!is_orphan(*result)) adopted.push_back(*result);
      } else if (result.error().code != Code::not_found) {
        error = result.error();
      }
    }
  }
  if (error) co_return *error;
  co_return adopted;
}

Write BaseControllerRefManager::ownership_change(api::ObjectView owner,
                                                 const api::Object& object) const {
  Document<metav1::PartialObjectMetadata> next(object.root());
  const bool adopts = !api::controller_of(*next).is_set();
  const auto metadata = next.edit().metadata();
  // Even an orphan may name this owner, though not as its controller.
  metadata.owner_references().erase_if([&](auto other) { return other.uid() == owner.uid(); });
  metadata.finalizers().erase_if([&](std::string_view name) { return name == finalizer_; });
  if (adopts) metadata.owner_references().add(controller_reference(owner));
  if (adopts && !finalizer_.empty()) metadata.finalizers().add(finalizer_);
  return update_write(children_->ref(), std::move(next));
}

}  // namespace skiff::controllers
