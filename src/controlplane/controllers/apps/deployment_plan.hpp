// The pure part of the Deployment controller: computes each ReplicaSet's replicas and the status.
// Semantics as upstream's (KEP-3973 for terminatingReplicas).
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "objects.hpp"
#include "skiff/api/editors/apps.hpp"

namespace skiff::controllers {

namespace appsv1 = api::appsv1;

using ReplicaSetPtr = Ptr<appsv1::ReplicaSet>;

inline constexpr const char* kHashLabel = "pod-template-hash";
inline constexpr const char* kRevision = "deployment.kubernetes.io/revision";
inline constexpr const char* kRevisionHistory = "deployment.kubernetes.io/revision-history";
inline constexpr const char* kDesiredReplicas = "deployment.kubernetes.io/desired-replicas";
inline constexpr const char* kMaxReplicas = "deployment.kubernetes.io/max-replicas";
inline constexpr const char* kRollbackTo = "deprecated.deployment.rollback.to";

// A ReplicaSet of the Deployment. `replicas` is spec.replicas, and follows what a plan changes; the
// others are its status.
struct ReplicaSetInfo {
  ReplicaSetPtr object;
  std::int64_t replicas = 0;
  std::int64_t current = 0;
  std::int64_t available = 0;

  explicit ReplicaSetInfo(ReplicaSetPtr rs);
};

// A Deployment with its ReplicaSets, oldest first.
struct Rollout {
  Document<appsv1::Deployment> deployment;
  std::vector<ReplicaSetInfo> sets;
  std::optional<std::size_t> new_set;  // index of the one with the Deployment's template

  Rollout(appsv1::Deployment source, std::vector<ReplicaSetPtr> replica_sets);

  std::int64_t desired_replicas() const { return replicas_or_default(deployment->spec()); }
  bool rolling() const;
  bool paused() const { return deployment->spec().paused(); }
  bool is_new(std::size_t i) const { return new_set == i; }
  std::int64_t total_replicas() const;   // spec.replicas of all sets
  std::int64_t max_surge() const;        // 0 unless rolling
  std::int64_t max_unavailable() const;  // 0 unless rolling; at most desired_replicas()
  bool has_deadline() const;
  Duration deadline() const;
};

// A copy in which to edit the metadata and the status. Most of a Deployment is its spec.
Document<appsv1::Deployment> sharing_spec(appsv1::Deployment source);

// Whether two pod templates are the same, except for the hash label.
bool same_template(corev1::PodTemplateSpec a, corev1::PodTemplateSpec b);

// The new spec.replicas for ReplicaSet number `set`. If unchanged, only the annotations that record
// the Deployment's size are updated.
struct Scale {
  std::size_t set;
  std::int64_t to;
};

// The size a new ReplicaSet starts with, or may grow to.
std::int64_t new_set_size(const Rollout& r, std::int64_t current);

// Whether the Deployment's size was changed since its sets were last scaled.
bool is_scaling_event(const Rollout& r);
// Proportional scaling across ReplicaSets, for paused Deployments and scaling events.
std::vector<Scale> plan_proportional(const Rollout& r);
// One step of a rolling update, or the last of Recreate: grow the new set, else shrink old ones,
// each at most twice.
std::vector<Scale> plan_rolling(const Rollout& r);
// Recreate strategy: scales all old ReplicaSets to zero. Empty once they are.
std::vector<Scale> plan_recreate_down(const Rollout& r);

// Annotations of the new ReplicaSet at revision `revision`: the Deployment's own, its revision with
// the history of earlier ones, and (for one about to be created) the Deployment's size.
Document<api::MapView<std::string>> new_set_annotations(const Rollout& r,
                                                        api::MapView<std::string> current,
                                                        std::int64_t revision, bool exists);
std::int64_t replica_set_revision(appsv1::ReplicaSet set);

// Carries out and removes the annotation kRollbackTo in `next`, a copy of the Deployment. Revision
// 0 means the one before the newest.
WorkloadEvent plan_rollback(const Rollout& r, std::int64_t revision,
                            Editor<appsv1::Deployment> next);

// Old sets beyond spec.revisionHistoryLimit, by revision.
std::vector<ReplicaSetPtr> plan_cleanup(const Rollout& r);

// Sets a DeploymentCondition: nothing changes while status and reason stay the same.
void set_deployment_condition(Editor<appsv1::DeploymentStatus> status,
                              const api::ConditionUpdate& condition, WallTime now);

bool is_complete(const Rollout& r, appsv1::DeploymentStatus status);
// The counts and the Available condition.
Document<appsv1::DeploymentStatus> plan_status(const Rollout& r, WallTime now);
// The same with the Progressing and ReplicaFailure conditions. `requeue_after`: when a deadline may
// have passed.
Document<appsv1::DeploymentStatus> plan_rollout_status(const Rollout& r, WallTime now,
                                                       std::optional<Duration>* requeue_after);

}  // namespace skiff::controllers
