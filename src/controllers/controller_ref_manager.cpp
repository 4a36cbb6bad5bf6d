#include "controller_ref_manager.hpp"

#include "objects.hpp"
#include "pod_control.hpp"

namespace skiff::controllers {
namespace {

std::string orphan_key(const std::string& ns) { return "orphans in " + ns; }

Write update_of(const Ref& ref, const api::Object& object, Value next) {
  Write write;
  write.type = Write::Type::update;
  write.ref = ref.at(object.key());
  write.object = std::move(next);
  return write;
}

// Erases the items of metadata's list `name` that `is_one` accepts.
void erase_from(Value& object, const char* name, const std::function<bool(const Value&)>& is_one) {
  Value& meta = object.member("metadata");
  if (!meta.has(name)) return;
  auto& items = meta.member(name).mutable_items();
  std::erase_if(items, is_one);
  if (items.empty()) meta.erase(name);
}

}  // namespace

bool is_controller_of(const api::Object& owner, const api::Object& object) {
  const Value* reference = api::controller_of(object.root());
  return reference != nullptr && (*reference)["uid"].as_string() == owner.uid() &&
         (*reference)["name"].as_string() == owner.name() && object.ns() == owner.ns();
}

ClaimAction claim_action(const api::Object& owner, const api::LabelSelector& selector,
                         const api::Object& object) {
  const Value* controller = api::controller_of(object.root());
  if (controller != nullptr && !is_controller_of(owner, object)) return ClaimAction::ignore;
  const bool matches = selector.matches(object.labels());
  if (controller != nullptr && matches) return ClaimAction::keep;
  if (owner.deleting()) return ClaimAction::ignore;
  if (controller != nullptr) return ClaimAction::release;
  return matches && !object.deleting() ? ClaimAction::adopt : ClaimAction::ignore;
}

ClaimPlan plan_claims(const api::Object& owner, const api::LabelSelector& selector,
                      std::span<const ObjectPtr> candidates) {
  ClaimPlan plan;
  for (const ObjectPtr& object : candidates) {
    const ClaimAction action = claim_action(owner, selector, *object);
    if (action == ClaimAction::keep) plan.mine.push_back(object);
    if (action == ClaimAction::adopt) plan.adopt.push_back(object);
    if (action == ClaimAction::release) plan.release.push_back(object);
  }
  return plan;
}

ControllerRefManager::ControllerRefManager(Context context, Informer& owners, Informer& children,
                                           std::string kind, SelectorOf selector_of,
                                           std::string finalizer)
    : context_(context),
      owners_(&owners),
      children_(&children),
      kind_(std::move(kind)),
      selector_of_(std::move(selector_of)),
      finalizer_(std::move(finalizer)) {
  children.add_index(kIndex, index_keys);
}

std::vector<std::string> ControllerRefManager::index_keys(const api::Object& object) {
  const Value* controller = api::controller_of(object.root());
  if (controller != nullptr) return {(*controller)["uid"].as_string()};
  return {orphan_key(object.ns())};
}

void ControllerRefManager::watch(WorkQueue& queue, Duration max_delay) {
  max_delay_ = max_delay;
  queue_ = &queue;
  children_->add_handler([this](const ObjectPtr& previous, const ObjectPtr& current) {
    const Value* before = previous ? api::controller_of(previous->root()) : nullptr;
    const Value* after = current ? api::controller_of(current->root()) : nullptr;
    if (before != nullptr && (after == nullptr || *before != *after)) enqueue_owner(*previous);
    if (!current) return;
    if (after != nullptr) {
      enqueue_owner(*current);
    } else if (!current->deleting()) {
      enqueue_adopters(*current);
    }
  });
}

void ControllerRefManager::enqueue_owner(const api::Object& child) {
  const Value& reference = *api::controller_of(child.root());
  if (reference["kind"].as_string() != kind_) return;
  const ObjectPtr owner = owners_->get(child.ns(), reference["name"].as_string());
  if (!owner || owner->uid() != reference["uid"].as_string()) return;
  enqueue_batched(*owner);
}

void ControllerRefManager::enqueue_batched(const api::Object& owner) {
  const Duration delay = batch_period(children_->count_by_index(kIndex, owner.uid()));
  queue_->add_after(owner.key(), std::min(delay, max_delay_));
}

void ControllerRefManager::owner_changed(const ObjectPtr& previous, const ObjectPtr& current) {
  if (previous && current && previous->generation() == current->generation()) {
    enqueue_batched(*current);
  } else {
    queue_->add((current ? current : previous)->key());
  }
}

void ControllerRefManager::enqueue_adopters(const api::Object& orphan) {
  for (const ObjectPtr& owner : owners_->in_namespace(orphan.ns())) {
    const auto selector = selector_of_(*owner);
    if (selector && !selector->empty() && selector->matches(orphan.labels())) {
      enqueue_batched(*owner);
    }
  }
}

std::vector<ObjectPtr> ControllerRefManager::of(const api::Object& owner) const {
  std::vector<ObjectPtr> children = children_->by_index(kIndex, owner.uid());
  std::erase_if(children, [&](const ObjectPtr& c) { return !is_controller_of(owner, *c); });
  return children;
}

std::vector<ObjectPtr> ControllerRefManager::candidates(const api::Object& owner) const {
  std::vector<ObjectPtr> out = of(owner);
  const std::vector<ObjectPtr> orphans = children_->by_index(kIndex, orphan_key(owner.ns()));
  out.insert(out.end(), orphans.begin(), orphans.end());
  return out;
}

Task<Result<std::vector<ObjectPtr>>> ControllerRefManager::claim(ObjectPtr owner,
                                                                 api::LabelSelector selector,
                                                                 std::vector<ObjectPtr> candidates,
                                                                 Outcome* outcome) {
  ClaimPlan plan = plan_claims(*owner, selector, candidates);
  if (!plan.release.empty()) {
    SKIFF_CO_CHECK(co_await release(owner, std::move(plan.release), outcome));
  }
  if (!plan.adopt.empty()) {
    SKIFF_CO_CHECK(co_await adopt(owner, std::move(plan.adopt), outcome, &plan.mine));
  }
  co_return std::move(plan.mine);
}

Task<Result<void>> ControllerRefManager::adopt(ObjectPtr owner, std::vector<ObjectPtr> orphans,
                                               Outcome* outcome, std::vector<ObjectPtr>* mine) {
  Ref at = owners_->ref().at(owner->key());
  SKIFF_CO_TRY(const ObjectPtr fresh, co_await context_.client->get(at));
  if (fresh->uid() != owner->uid()) {
    co_return Error{Code::conflict,
                    kind_ + " " + owner->key().to_string() +
                        " was replaced by an object of the same name and cannot adopt dependents"};
  }
  if (fresh->deleting()) {
    co_return Error{Code::conflict, kind_ + " " + owner->key().to_string() +
                                        " is being deleted and cannot adopt dependents"};
  }
  std::function<void(Value&)> edit = [&](Value& next) {
    next.member("metadata").member("ownerReferences").push_back(controller_reference(*owner));
    const auto held = next["metadata"]["finalizers"].items();
    if (!finalizer_.empty() && std::ranges::find(held, Value(finalizer_)) == held.end()) {
      next.member("metadata").member("finalizers").push_back(finalizer_);
    }
  };
  co_return co_await update_all(std::move(orphans), std::move(edit), outcome, mine);
}

Task<Result<void>> ControllerRefManager::release(ObjectPtr owner, std::vector<ObjectPtr> children,
                                                 Outcome* outcome) {
  std::function<void(Value&)> edit = [&](Value& next) {
    erase_from(next, "ownerReferences",
               [&](const Value& o) { return o["uid"].as_string() == owner->uid(); });
    erase_from(next, "finalizers", [&](const Value& f) { return f.as_string() == finalizer_; });
  };
  co_return co_await update_all(std::move(children), std::move(edit), outcome, nullptr);
}

// Copies only one batch of objects at a time, because there can be tens of thousands.
Task<Result<void>> ControllerRefManager::update_all(std::vector<ObjectPtr> objects,
                                                    std::function<void(Value&)> edit,
                                                    Outcome* outcome,
                                                    std::vector<ObjectPtr>* written) {
  Result<void> first;
  for (auto at = objects.begin(); at != objects.end();) {
    std::vector<Write> writes;
    for (; at != objects.end() && std::ssize(writes) < kWritesPerBatch; ++at) {
      Value next = (*at)->root();
      edit(next);
      writes.push_back(update_of(children_->ref(), **at, std::move(next)));
    }
    const auto results = co_await context_.client->batch(std::move(writes));
    for (const auto& result : results) {
      if (result) {
        outcome->wrote(*children_, **result);
        if (written != nullptr) written->push_back(*result);
      } else if (first && result.error().code != Code::not_found) {
        first = result.error();
      }
    }
  }
  co_return first;
}

}  // namespace skiff::controllers
