// The pure part of the StatefulSet controller: pods with stable names and PVCs, created and deleted
// in order. Semantics as upstream's (KEP-961 maxUnavailable, KEP-1847 PVC retention, KEP-2599
// minReadySeconds, KEP-3335 start ordinal).
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "apps/stateful_tally.hpp"

namespace skiff::controllers {

struct StatefulView {
  ObjectPtr set;
  // The revision for pods below the partition, and the one for all others.
  TemplateRevision current;
  TemplateRevision update;
  std::int64_t collisions = 0;
};

// Actions in execution order: PVCs are created before their pod, and their owners are updated
// before it is deleted.
struct StatefulPlan {
  std::vector<Value> new_claims;
  std::vector<Value> changed_claims;
  std::vector<Value> new_pods;
  std::vector<Value> changed_pods;
  std::vector<ObjectPtr> removed_pods;
  bool waits_for_scheduler = false;       // see unscheduled_headroom()
  Value status;                           // equal to the present one when nothing changed
  std::optional<Duration> requeue_after;  // when a ready pod becomes available
};

// `pods` must apply to the StatefulSet of `view`. Only its availability is updated.
StatefulPlan plan_stateful_set(const StatefulView& view, StatefulTally& pods, WallTime now);

}  // namespace skiff::controllers
