// Finds a controller's dependents, and adopts or releases objects by their labels (upstream:
// ControllerRefManager).
#pragma once

#include <functional>
#include <span>
#include <vector>

#include "controller.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::controllers {

struct ClaimPlan {
  std::vector<ObjectPtr> mine;     // controlled by the owner, and matching
  std::vector<ObjectPtr> adopt;    // orphans that match
  std::vector<ObjectPtr> release;  // controlled by the owner, no longer matching
};

// Whether the controller reference of `object` leads to `owner`. The UID is not enough, because the
// changes of an object reach its owner by namespace and name.
bool is_controller_of(const api::Object& owner, const api::Object& object);

// An owner that is being deleted neither adopts nor releases; objects being deleted are not
// adopted.
enum class ClaimAction : std::uint8_t { ignore, keep, adopt, release };
ClaimAction claim_action(const api::Object& owner, const api::LabelSelector& selector,
                         const api::Object& object);

// `candidates`: objects of the owner's namespace.
ClaimPlan plan_claims(const api::Object& owner, const api::LabelSelector& selector,
                      std::span<const ObjectPtr> candidates);

// The children of one kind of owner, and the wiring that turns their changes into keys of owners.
class ControllerRefManager {
 public:
  using SelectorOf = std::function<Result<api::LabelSelector>(const api::Object& owner)>;

  // `finalizer`: one that children get when they are adopted and lose when they are released.
  ControllerRefManager(Context context, Informer& owners, Informer& children, std::string kind,
                       SelectorOf selector_of, std::string finalizer = "");

  // Enqueues the owner when a child changes, and all potential adopters when an orphan changes.
  // Changes of many children are batched, for `max_delay` at most.
  void watch(WorkQueue& queue, Duration max_delay = Duration::max());

  // Enqueues a changed owner. An update of its status is batched like those of its children.
  void owner_changed(const ObjectPtr& previous, const ObjectPtr& current);

  // Enqueues `owner` after the delay that batches the changes of its children.
  void enqueue_batched(const api::Object& owner);

  // Returns the objects controlled by `owner`, and the orphans in its namespace.
  std::vector<ObjectPtr> candidates(const api::Object& owner) const;
  // Controlled by `owner`.
  std::vector<ObjectPtr> of(const api::Object& owner) const;

  // Executes plan_claims() and returns the owned objects. Rereads `owner` before adopting, so that
  // a deleted and recreated owner does not adopt.
  Task<Result<std::vector<ObjectPtr>>> claim(ObjectPtr owner, api::LabelSelector selector,
                                             std::vector<ObjectPtr> candidates, Outcome* outcome);

  Result<api::LabelSelector> selector_of(const api::Object& owner) const {
    return selector_of_(owner);
  }
  Informer& informer() const noexcept { return *children_; }

  // The index both functions above read; shared by every controller that names it.
  static constexpr const char* kIndex = "controller";
  static std::vector<std::string> index_keys(const api::Object& object);

 private:
  void enqueue_owner(const api::Object& child);
  void enqueue_adopters(const api::Object& orphan);
  Task<Result<void>> adopt(ObjectPtr owner, std::vector<ObjectPtr> orphans, Outcome* outcome,
                           std::vector<ObjectPtr>* mine);
  Task<Result<void>> release(ObjectPtr owner, std::vector<ObjectPtr> children, Outcome* outcome);
  // Tries every object and returns the first error. `written` may be null.
  Task<Result<void>> update_all(std::vector<ObjectPtr> objects, std::function<void(Value&)> edit,
                                Outcome* outcome, std::vector<ObjectPtr>* written);

  Context context_;
  Informer* owners_;
  Informer* children_;
  std::string kind_;
  SelectorOf selector_of_;
  std::string finalizer_;
  WorkQueue* queue_ = nullptr;
  Duration max_delay_{};
};

}  // namespace skiff::controllers
