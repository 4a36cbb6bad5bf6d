// The ReplicaSet and ReplicationController controllers: maintain the desired number of pods.
#include "apps/replica_set.hpp"

#include "burst.hpp"
#include "pod_control.hpp"

namespace skiff::controllers {
namespace {

constexpr std::int64_t kReplicaSetBurst = 500;  // pods created or deleted at a time, as upstream

class ReplicaSetController final : public LoopController {
 public:
  // `Kind` is ReplicaSet or ReplicationController.
  template <class Kind>
  ReplicaSetController(Context context, const char* name, client::TypedInformer<Kind> owners)
      : LoopController(context, name),
        reports_terminating_(std::same_as<Kind, appsv1::ReplicaSet>),
        sets_(*context.client, owners.untyped()),
        pods_(*this, owners, kMaxStatusDelay) {
    index_by_controller(sets_.untyped());
    index_on_arrival(sets_.untyped());
    pods_.reconciles_owners();
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  using TallyPtr = std::shared_ptr<ReplicaTally>;

  PodsPerNode count_sibling_pods(Ptr<appsv1::ReplicaSet> set);
  Task<Result<void>> manage_replicas(Ptr<appsv1::ReplicaSet> set, TallyPtr tally,
                                     PodsPerNode related, Outcome* outcome,
                                     ReplicaFailure* failure);

  bool reports_terminating_;
  CachedResource<appsv1::ReplicaSet> sets_;
  ControllerRefManager<corev1::Pod> pods_;
  PodControl control_{context_};
  OwnerTallies<ReplicaTally> tallies_{*this, sets_, pods_};
};

Task<Result<Outcome>> ReplicaSetController::reconcile(NamespacedName key) {
  const Ptr<appsv1::ReplicaSet> set = sets_.get(key);
  Outcome outcome;
  if (!set) {
    tallies_.erase(key);
    co_return outcome;
  }
  SKIFF_CO_TRY(const TallyPtr tally, co_await tallies_.claim_pods(set, &outcome));
  PodsPerNode related;
  if (tally->counts(now()).replicas > replicas_or_default(set->spec())) {
    related = count_sibling_pods(set);
  }
  const ReplicaCounts counts = tally->counts(now());
  const TimePoint counted_at = context_.env.clock->now();
  outcome.pending = counts.available != replicas_or_default(set->spec()) || counts.terminating > 0;
  ReplicaFailure failure;
  if (!set->deleting()) {
    retry_if_failed(co_await manage_replicas(set, tally, std::move(related), &outcome, &failure),
                    &outcome);
  }
  if (!outcome.requeue_after && counts.next_available) {
    outcome.requeue_after = *counts.next_available - (context_.env.clock->now() - counted_at);
  }
  auto status = replica_status(*set, counts, failure, reports_terminating_, now());
  retry_if_failed(co_await sets_.store_status(set, std::move(status), &outcome), &outcome);
  co_return outcome;
}

// How many active pods of the other ReplicaSets of the same Deployment run on each node.
PodsPerNode ReplicaSetController::count_sibling_pods(Ptr<appsv1::ReplicaSet> set) {
  PodsPerNode nodes;
  const metav1::OwnerReference parent = api::controller_of(*set);
  if (!parent.is_set()) return nodes;
  const auto siblings = sets_.by_index(kByController, parent.uid());
  for (const Ptr<appsv1::ReplicaSet>& sibling : siblings) {
    if (sibling->ns() != set->ns() || sibling->name() == set->name()) continue;
    const Result<TallyPtr> tally = tallies_.current(sibling);
    if (!tally) continue;
    for (const auto& [node, pods] : (*tally)->pods_per_node()) nodes[node] += pods;
  }
  return nodes;
}

Task<Result<void>> ReplicaSetController::manage_replicas(Ptr<appsv1::ReplicaSet> set,
                                                         TallyPtr tally, PodsPerNode related,
                                                         Outcome* outcome,
                                                         ReplicaFailure* failure) {
  const ReplicaCounts counts = tally->counts(now());
  const std::int64_t missing = replicas_or_default(set->spec()) - counts.replicas;
  std::int64_t count = 0;
  std::vector<PodPtr> victims;
  if (missing > 0) {
    count = std::min(
        {missing, kReplicaSetBurst, unscheduled_headroom(set->spec(), counts.unscheduled)});
    if (count == 0) event(*set, "Warning", kUnscheduledReason, kUnscheduledMessage);
  } else if (missing < 0) {
    // Ranking visits all pods, so a large ReplicaSet deletes several bursts for each ranking.
    count = std::min(-missing, std::max(kReplicaSetBurst, counts.replicas / 10));
    if (api::controller_of(*set).is_set()) {
      for (const auto& [node, pods] : tally->pods_per_node()) related[node] += pods;
    }
    victims = tally->pods_to_delete(static_cast<std::size_t>(count), related, now());
  }
  for (std::int64_t at = 0; at < count; at += kReplicaSetBurst) {
    const std::int64_t burst = std::min(kReplicaSetBurst, count - at);
    Result<void> done;
    if (missing > 0) {
      const auto build = [&](std::size_t) {
        return pod_from_template(*set, set->spec().template_());
      };
      done = co_await control_.create(*set, static_cast<std::size_t>(burst), build, outcome);
    } else {
      std::vector<PodPtr> pods(victims.begin() + at, victims.begin() + at + burst);
      done = co_await control_.remove(*set, std::move(pods), outcome);
    }
    if (!done) *failure = {missing > 0 ? "FailedCreate" : "FailedDelete", done.error().message};
    const Ptr<appsv1::ReplicaSet> latest = sets_.get(set->key());
    if (!done || !latest || latest->generation() != set->generation()) co_return done;
  }
  if (count < std::abs(missing) && !outcome->empty()) outcome->requeue_after = Duration{};
  co_return Result<void>{};
}

}  // namespace

std::unique_ptr<Controller> make_replica_set(Context context, const Options&) {
  const client::TypedInformer<appsv1::ReplicaSet> owners(*context.informers);
  return std::make_unique<ReplicaSetController>(context, "replicaset", owners);
}

std::unique_ptr<Controller> make_replication_controller(Context context, const Options&) {
  const client::TypedInformer<corev1::ReplicationController> owners(*context.informers);
  return std::make_unique<ReplicaSetController>(context, "replicationcontroller", owners);
}

}  // namespace skiff::controllers
