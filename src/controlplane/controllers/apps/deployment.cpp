// The Deployment controller: rolls out changes by scaling ReplicaSets.
#include "apps/deployment_plan.hpp"

#include <fmt/format.h>

#include "controller_ref_manager.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::controllers {
namespace {

// The state of one sync: cached objects, updated with the sync's own writes.
struct SyncContext {
  Ptr<appsv1::Deployment> object;  // the Deployment as last read or written
  Rollout rollout;
  Outcome outcome;
};

class DeploymentController final : public LoopController {
 public:
  explicit DeploymentController(Context context) : LoopController(context, "deployment") {
    index_on_arrival(deployments_.untyped());
    index_by_controller(pods_.untyped());
    watches<corev1::Pod>([this](auto pod) { return recreating_deployment(pod); },
                         [](auto, auto pod) { return !pod.is_set() || api::is_pod_terminal(pod); });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  Ptr<appsv1::Deployment> recreating_deployment(corev1::Pod pod) const;
  Task<Result<void>> sync_rollout(SyncContext* sync);
  Task<Result<void>> roll_back(SyncContext* sync, std::int64_t revision);
  Task<Result<void>> record_pause(SyncContext* sync);
  Task<Result<void>> sync_revision(SyncContext* sync, bool create_missing);
  Task<Result<void>> update_replica_set(SyncContext* sync, std::int64_t revision);
  Task<Result<void>> create_replica_set(SyncContext* sync, std::int64_t revision);
  Task<Result<void>> handle_collision(SyncContext* sync, Document<appsv1::ReplicaSet> desired,
                                      Error error);
  Task<Result<void>> set_revision(SyncContext* sync, std::string revision);
  Task<Result<void>> scale(SyncContext* sync, std::vector<Scale> plan);
  Task<Result<void>> clean_up(SyncContext* sync);
  Task<Result<void>> write_status(SyncContext* sync, Document<appsv1::DeploymentStatus> status);
  bool old_pods_remain(const Rollout& rollout) const;

  CachedResource<appsv1::Deployment> deployments_ = reconciles<appsv1::Deployment>();
  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
  ControllerRefManager<appsv1::ReplicaSet> sets_{*this, deployments_};
};

// Only the Recreate strategy needs pod events: it waits until all old pods have terminated.
Ptr<appsv1::Deployment> DeploymentController::recreating_deployment(corev1::Pod pod) const {
  const metav1::OwnerReference owner = api::controller_of(pod);
  if (owner.kind() != "ReplicaSet") return nullptr;
  const ReplicaSetPtr set = sets_.resource().get(pod.ns(), owner.name());
  const auto deployment = deployments_.get(pod.ns(), api::controller_of(*set).name());
  const auto strategy = deployment->spec().strategy().type();
  return strategy == appsv1::DeploymentStrategyType::kRecreate ? deployment : nullptr;
}

Task<Result<Outcome>> DeploymentController::reconcile(NamespacedName key) {
  const Ptr<appsv1::Deployment> object = deployments_.get(key);
  if (!object) co_return Outcome{};
  Outcome claim_outcome;
  SKIFF_CO_TRY(std::vector<ReplicaSetPtr> owned, co_await sets_.claim(object, &claim_outcome));
  SyncContext sync{object, Rollout(*object, std::move(owned)), std::move(claim_outcome)};
  const Result<void> done = co_await sync_rollout(&sync);
  if (!done) sync.outcome.retry = done.error();
  sync.outcome.pending = !is_complete(sync.rollout, sync.object->status());
  co_return std::move(sync.outcome);
}

Task<Result<void>> DeploymentController::sync_rollout(SyncContext* sync) {
  const Rollout& r = sync->rollout;
  if (sync->object->deleting()) {
    SKIFF_CO_CHECK(co_await sync_revision(sync, false));
    co_return co_await write_status(sync, plan_status(r, now()));
  }
  SKIFF_CO_CHECK(co_await record_pause(sync));
  const auto rollback_to = parse_integer(sync->object->annotations()[kRollbackTo]);
  if (rollback_to && !r.paused()) co_return co_await roll_back(sync, *rollback_to);
  if (r.paused() || is_scaling_event(r)) {
    SKIFF_CO_CHECK(co_await sync_revision(sync, false));
    SKIFF_CO_CHECK(co_await scale(sync, plan_proportional(r)));
    if (r.paused() && !rollback_to) SKIFF_CO_CHECK(co_await clean_up(sync));
    co_return co_await write_status(sync, plan_status(r, now()));
  }
  const bool may_start = r.rolling() || !old_pods_remain(r);
  SKIFF_CO_CHECK(co_await sync_revision(sync, may_start));
  const std::vector<Scale> step = may_start ? plan_rolling(r) : plan_recreate_down(r);
  SKIFF_CO_CHECK(co_await scale(sync, step));
  if (may_start && step.empty() && is_complete(r, r.deployment->status()))
    SKIFF_CO_CHECK(co_await clean_up(sync));
  co_return co_await write_status(sync,
                                  plan_rollout_status(r, now(), &sync->outcome.requeue_after));
}

Task<Result<void>> DeploymentController::roll_back(SyncContext* sync, std::int64_t revision) {
  SKIFF_CO_CHECK(co_await sync_revision(sync, true));
  Document next(*sync->object);
  const WorkloadEvent result = plan_rollback(sync->rollout, revision, next.edit());
  SKIFF_CO_TRY(sync->object, co_await deployments_.update(std::move(next), &sync->outcome));
  event(*sync->object, result.type, result.reason, result.message);
  co_return Result<void>{};
}

bool DeploymentController::old_pods_remain(const Rollout& r) const {
  for (std::size_t i = 0; i < r.sets.size(); ++i) {
    if (r.is_new(i)) continue;
    if (r.sets[i].replicas > 0 || r.sets[i].current > 0) return true;
    for (const PodPtr& pod : pods_.by_index(kByController, r.sets[i].object->uid())) {
      if (is_controller_of(*r.sets[i].object, *pod) && !api::is_pod_terminal(*pod)) return true;
    }
  }
  return false;
}

// Pausing suspends the progress deadline and sets a condition.
Task<Result<void>> DeploymentController::record_pause(SyncContext* sync) {
  Rollout& r = sync->rollout;
  if (!r.has_deadline()) co_return Result<void>{};
  const auto& reason = api::find_condition(r.deployment->status(), "Progressing").reason();
  const bool was_paused = reason == "DeploymentPaused";
  if (reason == "ProgressDeadlineExceeded" || was_paused == r.paused()) co_return Result<void>{};
  Document status(r.deployment->status());
  constexpr api::ConditionUpdate kPaused{"Progressing", "Unknown", "DeploymentPaused",
                                         "Deployment is paused"};
  constexpr api::ConditionUpdate kResumed{"Progressing", "Unknown", "DeploymentResumed",
                                          "Deployment is resumed"};
  set_deployment_condition(status.edit(), r.paused() ? kPaused : kResumed, now());
  co_return co_await write_status(sync, std::move(status));
}

// Gives the new ReplicaSet the next revision number and the Deployment's annotations.
Task<Result<void>> DeploymentController::sync_revision(SyncContext* sync, bool create_missing) {
  const Rollout& r = sync->rollout;
  std::int64_t revision = 0;
  for (std::size_t i = 0; i < r.sets.size(); ++i) {
    if (!r.is_new(i)) revision = std::max(revision, replica_set_revision(*r.sets[i].object));
  }
  ++revision;
  if (r.new_set) co_return co_await update_replica_set(sync, revision);
  if (create_missing) co_return co_await create_replica_set(sync, revision);
  co_return Result<void>{};
}

Task<Result<void>> DeploymentController::update_replica_set(SyncContext* sync,
                                                            std::int64_t revision) {
  Rollout& r = sync->rollout;
  ReplicaSetInfo& set = r.sets[*r.new_set];
  const auto annotations = new_set_annotations(r, set.object->annotations(), revision, true);
  const std::int64_t min_ready = r.deployment->spec().min_ready_seconds();
  const bool same_min_ready = set.object->spec().min_ready_seconds() == min_ready;
  if (*annotations != set.object->annotations() || !same_min_ready) {
    Document next(*set.object);
    next.edit().metadata().set_annotations(annotations);
    next.edit().spec().set_min_ready_seconds(min_ready);
    SKIFF_CO_TRY(set.object, co_await sets_.resource().update(std::move(next), &sync->outcome));
  }
  SKIFF_CO_CHECK(co_await set_revision(sync, set.object->annotations()[kRevision]));
  if (r.has_deadline() && !api::find_condition(r.deployment->status(), "Progressing").is_set()) {
    // Written together with the counts at the end of the reconcile.
    const std::string message = "Found new replica set \"" + set.object->name() + "\"";
    set_deployment_condition(r.deployment.edit().status(),
                             {"Progressing", "True", "FoundNewReplicaSet", message}, now());
  }
  co_return Result<void>{};
}

// Annotates the Deployment with the revision that `kubectl rollout` shows.
Task<Result<void>> DeploymentController::set_revision(SyncContext* sync, std::string revision) {
  if (sync->object->annotations()[kRevision] == revision) co_return Result<void>{};
  auto next = sharing_spec(*sync->object);
  next.edit().metadata().annotations().set(kRevision, revision);
  // Written to the object itself, an annotation would raise the generation.
  SKIFF_CO_TRY(sync->object,
               co_await deployments_.update(std::move(next), &sync->outcome, "status"));
  sync->rollout.deployment.edit().set_metadata(sync->object->metadata());
  co_return Result<void>{};
}

// The ReplicaSet for the Deployment's current template.
Document<appsv1::ReplicaSet> new_replica_set(const Rollout& r, std::int64_t revision) {
  const appsv1::Deployment deployment = *r.deployment;
  std::optional<std::int64_t> collisions;
  if (deployment.status().has_collision_count()) collisions = deployment.status().collision_count();
  const std::string hash = template_hash(deployment.spec().template_().json(), collisions);
  Document pod_template(deployment.spec().template_());
  pod_template.edit().metadata().labels().set(kHashLabel, hash);
  Document selector(deployment.spec().selector());
  selector.edit().match_labels().set(kHashLabel, hash);
  constexpr std::size_t kMaxSetName = 253;
  Document<appsv1::ReplicaSet> set;
  set.edit()
      .metadata()
      .set_name(deployment.name().substr(0, kMaxSetName - 1 - hash.size()) + "-" + hash)
      .set_namespace(deployment.ns())
      .set_labels(pod_template->metadata().labels())
      .set_annotations(new_set_annotations(r, set->annotations(), revision, false))
      .owner_references()
      .add(controller_reference(deployment));
  set.edit()
      .spec()
      .set_replicas(new_set_size(r, 0))
      .set_selector(std::move(selector))
      .set_template(std::move(pod_template))
      .set_min_ready_seconds(omit_empty(deployment.spec().min_ready_seconds()));
  return set;
}

Task<Result<void>> DeploymentController::create_replica_set(SyncContext* sync,
                                                            std::int64_t revision) {
  Rollout& r = sync->rollout;
  Document<appsv1::ReplicaSet> desired = new_replica_set(r, revision);
  const std::string set_name = desired->name();
  auto created = co_await sets_.resource().create(desired, &sync->outcome);
  if (!created) {
    Error error = created.error();
    if (error.code == Code::already_exists) {
      co_return co_await handle_collision(sync, std::move(desired), std::move(error));
    }
    if (namespace_terminating(error)) co_return Result<void>{};
    const std::string message =
        "Failed to create new replica set \"" + set_name + "\": " + error.message;
    event(*sync->object, "Warning", "ReplicaSetCreateError", message);
    if (r.has_deadline()) {
      Document status(r.deployment->status());
      set_deployment_condition(status.edit(),
                               {"Progressing", "False", "ReplicaSetCreateError", message}, now());
      SKIFF_CO_CHECK(co_await write_status(sync, std::move(status)));
    }
    co_return error;
  }
  const std::int64_t size = (*created)->spec().replicas();
  if (size > 0) {
    event(*sync->object, "Normal", "ScalingReplicaSet",
          fmt::format("Scaled up replica set {} from 0 to {}", set_name, size));
  }
  r.new_set = r.sets.size();
  r.sets.emplace_back(*created);
  SKIFF_CO_CHECK(co_await set_revision(sync, fmt::to_string(revision)));
  if (r.has_deadline()) {
    const std::string message = "Created new replica set \"" + set_name + "\"";
    set_deployment_condition(r.deployment.edit().status(),
                             {"Progressing", "True", "NewReplicaSetCreated", message}, now());
  }
  co_return Result<void>{};
}

// The name belongs either to our own ReplicaSet, which the cache does not show yet, or to one whose
// template has the same hash. In the second case, a higher collision count changes the hash.
Task<Result<void>> DeploymentController::handle_collision(SyncContext* sync,
                                                          Document<appsv1::ReplicaSet> desired,
                                                          Error error) {
  SKIFF_CO_TRY(const ReplicaSetPtr taken, co_await sets_.resource().uncached().get(desired->key()));
  if (is_controller_of(*sync->object, *taken) &&
      same_template(taken->spec().template_(), desired->spec().template_())) {
    co_return Error{Code::conflict, "the cache does not show the new ReplicaSet yet"};
  }
  Document status(sync->rollout.deployment->status());
  status.edit().set_collision_count(status->collision_count() + 1);
  SKIFF_CO_CHECK(co_await write_status(sync, std::move(status)));
  co_return error;
}

Task<Result<void>> DeploymentController::scale(SyncContext* sync, std::vector<Scale> plan) {
  Rollout& r = sync->rollout;
  const std::string desired = fmt::to_string(r.desired_replicas());
  const std::string limit = fmt::to_string(r.desired_replicas() + r.max_surge());
  for (const Scale& change : plan) {
    ReplicaSetInfo& set = r.sets[change.set];
    const auto annotations = set.object->annotations();
    if (set.replicas == change.to && annotations[kDesiredReplicas] == desired &&
        annotations[kMaxReplicas] == limit) {
      continue;
    }
    Document next(*set.object);
    next.edit().spec().set_replicas(change.to);
    next.edit().metadata().annotations().set(kDesiredReplicas, desired);
    next.edit().metadata().annotations().set(kMaxReplicas, limit);
    SKIFF_CO_TRY(set.object, co_await sets_.resource().update(std::move(next), &sync->outcome));
    const std::int64_t before = std::exchange(set.replicas, change.to);
    if (before == set.replicas) continue;
    event(
        *sync->object, "Normal", "ScalingReplicaSet",
        fmt::format("Scaled {} replica set {} from {} to {}", before < set.replicas ? "up" : "down",
                    set.object->name(), before, set.replicas));
  }
  co_return Result<void>{};
}

Task<Result<void>> DeploymentController::clean_up(SyncContext* sync) {
  const std::vector<ReplicaSetPtr> excess = plan_cleanup(sync->rollout);
  for (const ReplicaSetPtr& set : excess) {
    SKIFF_CO_CHECK(co_await sets_.resource().remove(set, &sync->outcome));
  }
  co_return Result<void>{};
}

Task<Result<void>> DeploymentController::write_status(SyncContext* sync,
                                                      Document<appsv1::DeploymentStatus> status) {
  if (*status == sync->object->status()) co_return Result<void>{};
  auto next = sharing_spec(*sync->object);
  next.edit().set_status(std::move(status));
  SKIFF_CO_TRY(sync->object,
               co_await deployments_.update(std::move(next), &sync->outcome, "status"));
  sync->rollout.deployment = sharing_spec(*sync->object);
  co_return Result<void>{};
}

}  // namespace

std::unique_ptr<Controller> make_deployment(Context context, const Options&) {
  return std::make_unique<DeploymentController>(context);
}

}  // namespace skiff::controllers
