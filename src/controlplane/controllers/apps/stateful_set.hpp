// The pure part of the StatefulSet controller: pods with stable names and PVCs, created and deleted
// in order. Semantics as upstream's (KEP-961 maxUnavailable, KEP-1847 PVC retention, KEP-2599
// minReadySeconds, KEP-3335 start ordinal).
#pragma once

#include <optional>
#include <vector>

#include "apps/stateful_tally.hpp"

namespace skiff::controllers {

// The input of a plan, apart from the pods.
struct StatefulSetSnapshot {
  Ptr<appsv1::StatefulSet> set;
  // The revision for pods below the partition, and the one for all others.
  TemplateRevision current;
  TemplateRevision update;
  std::int64_t collisions = 0;
  // With whenDeleted=Retain, the PVCs that still have the StatefulSet as an owner.
  std::vector<ClaimPtr> owned_claims;
};

// What is to be created for one ordinal: first its PVCs, and then its pod.
struct NewReplica {
  std::int64_t ordinal;
  std::vector<corev1::PersistentVolumeClaim>
      claim_templates;  // views of the snapshot's StatefulSet
  // The pod's revision. Null if only PVCs are to be created.
  TemplateRevision StatefulSetSnapshot::*revision = nullptr;
};

// Actions in execution order: the owners of PVCs are updated before their pod is deleted.
struct StatefulPlan {
  std::vector<ClaimDocument> changed_claims;
  std::vector<WorkloadEvent> events;
  std::vector<NewReplica> new_replicas;
  std::vector<Document<corev1::Pod>> changed_pods;
  std::vector<PodPtr> removed_pods;
  Document<appsv1::StatefulSetStatus> status;  // equal to the current one if nothing changed
  std::optional<Duration> requeue_after;       // for the next burst, or minReadySeconds
};

// The Event for a write of a pod. `error` is empty if it succeeded.
WorkloadEvent stateful_pod_event(Write::Type type, std::string_view set, std::string_view pod,
                                 std::string_view error);

// `pods` must apply to the StatefulSet of `snapshot`. Only its availability is updated.
StatefulPlan plan_stateful_set(const StatefulSetSnapshot& snapshot, StatefulTally& pods,
                               WallTime now);

}  // namespace skiff::controllers
