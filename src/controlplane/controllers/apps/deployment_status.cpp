// Computes a Deployment's status and conditions.
#include "apps/deployment_plan.hpp"

#include "skiff/api/feature_gates.hpp"

namespace skiff::controllers {
namespace {

using DeploymentStatusEditor = Editor<appsv1::DeploymentStatus>;

constexpr const char* kSetAvailable = "NewReplicaSetAvailable";
constexpr const char* kTimedOut = "ProgressDeadlineExceeded";

// Moves the condition to the end of the list, as upstream does.
void replace_condition(DeploymentStatusEditor status,
                       Document<appsv1::DeploymentCondition> condition) {
  api::remove_condition(status, condition->type());
  status.conditions().add(std::move(condition));
}

// Sets a condition with a new lastUpdateTime, even if it is otherwise unchanged.
void renew_condition(DeploymentStatusEditor status, const api::ConditionUpdate& condition,
                     WallTime now) {
  const auto current = api::find_condition(status.view(), condition.type);
  const std::string time = format_time(now);
  const bool same_status = current.status() == condition.status;
  Document<appsv1::DeploymentCondition> next;
  next.edit()
      .set_type(condition.type)
      .set_status(condition.status)
      .set_last_update_time(time)
      .set_last_transition_time(omit_empty(same_status ? current.last_transition_time() : time))
      .set_reason(condition.reason)
      .set_message(condition.message);
  replace_condition(status, std::move(next));
}

// The start of a condition's message: the new ReplicaSet, or the Deployment if there is none.
std::string message_subject(const Rollout& r) {
  if (r.new_set) return "ReplicaSet \"" + r.sets[*r.new_set].object->name() + "\"";
  return "Deployment \"" + r.deployment->name() + "\"";
}

bool has_progressed(appsv1::DeploymentStatus old, appsv1::DeploymentStatus next) {
  return next.updated_replicas() > old.updated_replicas() ||
         next.replicas() - next.updated_replicas() < old.replicas() - old.updated_replicas() ||
         next.ready_replicas() > old.ready_replicas() ||
         next.available_replicas() > old.available_replicas();
}

bool timed_out(const Rollout& r, appsv1::DeploymentCondition progressing, WallTime now) {
  if (progressing.reason() == kSetAvailable) return false;
  if (progressing.reason() == kTimedOut) return true;
  const auto since = time_of(progressing.last_update_time());
  return since && *since + r.deadline() < now;
}

// Requires a progress deadline.
void update_progressing_condition(const Rollout& r, DeploymentStatusEditor edit, WallTime now) {
  const appsv1::DeploymentStatus status = edit.view();
  const auto current = api::find_condition(status, "Progressing");
  // A finished rollout stays finished, even if pods fail later.
  if (status.replicas() == status.updated_replicas() && current.reason() == kSetAvailable) return;
  if (is_complete(r, status)) {
    const std::string message = message_subject(r) + " has successfully progressed.";
    set_deployment_condition(edit, {"Progressing", "True", kSetAvailable, message}, now);
  } else if (has_progressed(r.deployment->status(), status)) {
    const std::string message = message_subject(r) + " is progressing.";
    renew_condition(edit, {"Progressing", "True", "ReplicaSetUpdated", message}, now);
  } else if (timed_out(r, current, now)) {
    const std::string message = message_subject(r) + " has timed out progressing.";
    set_deployment_condition(edit, {"Progressing", "False", kTimedOut, message}, now);
  }
}

// Returns the ReplicaFailure condition to propagate, preferring the new ReplicaSet's.
appsv1::ReplicaSetCondition replica_failure(const Rollout& r) {
  auto found = api::absent<appsv1::ReplicaSetCondition>();
  for (std::size_t i = 0; i < r.sets.size(); ++i) {
    const auto failure = api::find_condition(r.sets[i].object->status(), "ReplicaFailure");
    if (failure.is_set() && (!found.is_set() || r.is_new(i))) found = failure;
  }
  return found;
}

}  // namespace

void set_deployment_condition(DeploymentStatusEditor status, const api::ConditionUpdate& condition,
                              WallTime now) {
  const auto current = api::find_condition(status.view(), condition.type);
  if (current.status() == condition.status && current.reason() == condition.reason) return;
  renew_condition(status, condition, now);
}

bool is_complete(const Rollout& r, appsv1::DeploymentStatus status) {
  const std::int64_t desired = r.desired_replicas();
  return status.updated_replicas() == desired && status.replicas() == desired &&
         status.available_replicas() == desired &&
         status.observed_generation() >= r.deployment->generation();
}

Document<appsv1::DeploymentStatus> plan_status(const Rollout& r, WallTime now) {
  std::int64_t current = 0;
  std::int64_t ready = 0;
  std::int64_t available = 0;
  std::optional<std::int64_t> terminating = 0;
  for (const ReplicaSetInfo& set : r.sets) {
    current += set.current;
    available += set.available;
    const appsv1::ReplicaSetStatus counts = set.object->status();
    ready += counts.ready_replicas();
    // A ReplicaSet that was never reconciled has no pods.
    if (!counts.has_terminating_replicas() && counts.observed_generation() > 0) terminating.reset();
    if (terminating) *terminating += counts.terminating_replicas();
  }
  if (!api::feature_enabled("DeploymentReplicaSetTerminatingReplicas")) terminating.reset();
  Document<appsv1::DeploymentStatus> status;
  const auto edit = status.edit();
  edit.set_observed_generation(omit_empty(r.deployment->generation()))
      .set_replicas(omit_empty(current))
      .set_updated_replicas(omit_empty(r.new_set ? r.sets[*r.new_set].current : 0))
      .set_ready_replicas(omit_empty(ready))
      .set_available_replicas(omit_empty(available))
      .set_unavailable_replicas(
          omit_empty(std::max<std::int64_t>(0, r.total_replicas() - available)))
      .set_terminating_replicas(terminating);
  const appsv1::DeploymentStatus old = r.deployment->status();
  if (old.conditions().is_set()) edit.set_conditions(old.conditions());
  if (available >= r.desired_replicas() - r.max_unavailable()) {
    set_deployment_condition(
        edit,
        {"Available", "True", "MinimumReplicasAvailable", "Deployment has minimum availability."},
        now);
  } else {
    set_deployment_condition(edit,
                             {"Available", "False", "MinimumReplicasUnavailable",
                              "Deployment does not have minimum availability."},
                             now);
  }
  if (old.has_collision_count()) edit.set_collision_count(old.collision_count());
  return status;
}

Document<appsv1::DeploymentStatus> plan_rollout_status(const Rollout& r, WallTime now,
                                                       std::optional<Duration>* requeue_after) {
  Document<appsv1::DeploymentStatus> status = plan_status(r, now);
  if (r.has_deadline()) {
    update_progressing_condition(r, status.edit(), now);
  } else {
    api::remove_condition(status.edit(), "Progressing");
  }
  const appsv1::ReplicaSetCondition failure = replica_failure(r);
  const auto reported = api::find_condition(*status, "ReplicaFailure");
  if (!failure.is_set()) {
    api::remove_condition(status.edit(), "ReplicaFailure");
  } else if (reported.status() != failure.status() || reported.reason() != failure.reason()) {
    Document<appsv1::DeploymentCondition> next(failure.json());
    next.edit().set_last_update_time(omit_empty(failure.last_transition_time()));
    replace_condition(status.edit(), std::move(next));
  }
  const auto progressing = api::find_condition(*status, "Progressing");
  if (requeue_after != nullptr && progressing.is_set() && !is_complete(r, *status) &&
      progressing.reason() != kTimedOut && progressing.reason() != kSetAvailable) {
    const WallTime since = time_of(progressing.last_update_time()).value_or(now);
    // A second later, because the times in conditions are truncated to seconds.
    *requeue_after = std::max<Duration>(since + r.deadline() - now, Duration{}) + 1s;
  }
  return status;
}

}  // namespace skiff::controllers
