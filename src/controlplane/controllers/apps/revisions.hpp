// ControllerRevisions: the numbered pod template history of a StatefulSet or DaemonSet, used by
// `kubectl rollout history` and for rollback by `kubectl rollout undo`.
#pragma once

#include <set>
#include <span>
#include <string>
#include <vector>

#include "controller_ref_manager.hpp"
#include "skiff/api/editors/apps.hpp"

namespace skiff::controllers {

namespace appsv1 = api::appsv1;

using RevisionPtr = Ptr<appsv1::ControllerRevision>;

// The label of a pod that identifies the revision from which it was created.
inline constexpr const char* kRevisionLabel = "controller-revision-hash";

Document<corev1::PodTemplateSpec> template_of(appsv1::ControllerRevision revision);

// The revision that matches the owner's current template, and its number. After a rollback it is
// renumbered to be the newest.
struct RevisionPlan {
  RevisionPtr revision;  // null if it must be created
  std::int64_t number = 1;
};
template <class Owner>
RevisionPlan plan_revision(Owner owner, std::span<const RevisionPtr> sorted);  // oldest first

// `hash_label`: the label for the hash in its name. `collisions`: how many names were taken.
template <class Owner>
Document<appsv1::ControllerRevision> new_revision(Owner owner, std::string_view hash_label,
                                                  std::int64_t number, std::int64_t collisions);

// The oldest revisions beyond `limit`, those in `live` (names) not counted.
std::vector<RevisionPtr> plan_truncation(std::span<const RevisionPtr> sorted,
                                         const std::set<std::string>& live, std::int64_t limit);

// The revisions of one object, and the one with its current template.
struct History {
  std::vector<RevisionPtr> all;  // oldest first
  RevisionPtr update;
  std::int64_t collisions = 0;  // for status.collisionCount

  RevisionPtr find(std::string_view name) const;  // null when there is none
};

// Maintains the revisions of all StatefulSets, or of all DaemonSets.
template <class Owner>
class Revisions {
 public:
  Revisions(LoopController& loop, const client::TypedInformer<Owner>& owners,
            std::string hash_label)
      : hash_label_(std::move(hash_label)), revisions_(loop, owners) {
    index_on_arrival(revisions_.resource().untyped());
  }

  // Adopts, creates and renumbers revisions, so that the newest has the current template.
  Task<Result<History>> sync(Ptr<Owner> owner, Outcome* outcome);
  // Applies spec.revisionHistoryLimit, but keeps the revisions in `live`, which has the newest.
  Task<Result<void>> truncate(Ptr<Owner> owner, History history, std::set<std::string> live,
                              Outcome* outcome);

 private:
  Task<Result<RevisionPtr>> create(Ptr<Owner> owner, std::int64_t number, std::int64_t* collisions);

  std::string hash_label_;
  ControllerRefManager<appsv1::ControllerRevision> revisions_;
};

}  // namespace skiff::controllers
