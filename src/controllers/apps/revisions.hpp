// ControllerRevisions: the numbered pod template history of a StatefulSet or DaemonSet, used by
// `kubectl rollout history` and for rollback by `kubectl rollout undo`.
#pragma once

#include <set>
#include <span>
#include <string>
#include <vector>

#include "controller_ref_manager.hpp"
#include "objects.hpp"

namespace skiff::controllers {

// Label of a pod: which revision it was made from.
inline constexpr const char* kRevisionLabel = "controller-revision-hash";

// ControllerRevision.data: the strategic merge patch that brings `pod_template` back. Its members
// are sorted, since kubectl compares bytes to see whether an undo would change anything.
Value revision_data(const Value& pod_template);
Value template_of(const api::Object& revision);

// Oldest first, by number.
void sort_revisions(std::vector<ObjectPtr>& revisions);

// The revision that matches the owner's current template, and its number. After a rollback it is
// renumbered to be the newest.
struct RevisionPlan {
  ObjectPtr revision;  // null if it must be created
  std::int64_t number = 1;
};
RevisionPlan plan_revision(const api::Object& owner, std::span<const ObjectPtr> sorted);

// `hash_label`: the label that carries the hash in its name. `collisions` names were taken already.
Value new_revision(const api::Object& owner, std::string_view hash_label, std::int64_t number,
                   std::int64_t collisions);

// The oldest revisions beyond `limit`, those in `live` (names) not counted.
std::vector<ObjectPtr> plan_truncation(std::span<const ObjectPtr> sorted,
                                       const std::set<std::string>& live, std::int64_t limit);

// The revisions of one object, and the one with its present template.
struct History {
  std::vector<ObjectPtr> all;  // oldest first
  ObjectPtr update;
  std::int64_t collisions = 0;  // for status.collisionCount

  ObjectPtr find(std::string_view name) const;  // null when there is none
};

// Keeps the revisions of all objects of one kind.
class Revisions {
 public:
  Revisions(Context context, Informer& owners, std::string kind, std::string hash_label);
  void watch(WorkQueue& queue) { children_.watch(queue); }

  // Adopts, makes and numbers revisions, so that the present template has one.
  Task<Result<History>> sync(ObjectPtr owner, Outcome* outcome);
  Task<Result<void>> truncate(ObjectPtr owner, History history, std::set<std::string> live,
                              Outcome* outcome);

 private:
  Task<Result<ObjectPtr>> make(ObjectPtr owner, std::int64_t number, std::int64_t* collisions);

  Context context_;
  std::string hash_label_;
  ControllerRefManager children_;
};

}  // namespace skiff::controllers
