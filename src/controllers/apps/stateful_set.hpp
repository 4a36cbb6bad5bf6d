// The pure part of the StatefulSet controller: pods with stable names and PVCs, created and deleted
// in order. Semantics as upstream's (KEP-961 maxUnavailable, KEP-1847 PVC retention, KEP-2599
// minReadySeconds, KEP-3335 start ordinal).
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "objects.hpp"

namespace skiff::controllers {

inline constexpr const char* kPodNameLabel = "statefulset.kubernetes.io/pod-name";

// A template under the name of its ControllerRevision.
struct TemplateRevision {
  std::string name;
  Value pod_template;
};

struct StatefulView {
  ObjectPtr set;
  std::vector<ObjectPtr> pods;  // that belong to it
  // The revision for pods below the partition, and the one for all others.
  TemplateRevision current;
  TemplateRevision update;
  std::int64_t collisions = 0;
  // The PersistentVolumeClaim of this name; null when there is none.
  std::function<ObjectPtr(const std::string& name)> claim;
};

// Actions in execution order: PVCs are created before their pod, and their owners are updated
// before it is deleted.
struct StatefulPlan {
  std::vector<Value> new_claims;
  std::vector<Value> changed_claims;
  std::vector<Value> new_pods;
  std::vector<Value> changed_pods;
  std::vector<ObjectPtr> removed_pods;
  Value status;                           // equal to the present one when nothing changed
  std::optional<Duration> requeue_after;  // when a ready pod becomes available
};

StatefulPlan plan_stateful_set(const StatefulView& view, WallTime now);

// The N of "NAME-N", when `pod` is such a name of the set `set`.
std::optional<std::int64_t> ordinal_of(std::string_view set, std::string_view pod);

// The pod with this ordinal, with its identity and its claims as volumes.
Value stateful_pod(const api::Object& set, const TemplateRevision& revision, std::int64_t ordinal);

}  // namespace skiff::controllers
