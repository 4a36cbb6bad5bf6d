// The ReplicaSet and ReplicationController controllers: maintain the desired number of pods.
#include "apps/replica_set.hpp"

#include "burst.hpp"
#include "pod_control.hpp"

namespace skiff::controllers {
namespace {

constexpr std::int64_t kReplicaSetBurst = 500;  // pods made or deleted at a time, as upstream

struct KindTraits {
  const char* name;
  const char* kind;
  Ref ref;
  bool plain_selector;    // a map of labels, not a LabelSelector
  bool with_terminating;  // the status has terminatingReplicas
};

const KindTraits kReplicaSet{"replicaset", "ReplicaSet", resources::kReplicaSets, false, true};
const KindTraits kReplicationController{"replicationcontroller", "ReplicationController",
                                        resources::kReplicationControllers, true, false};

class ReplicaSetController final : public LoopController {
 public:
  ReplicaSetController(Context context, const KindTraits& flavor)
      : LoopController(context),
        flavor_(flavor),
        owners_(informer(flavor.ref)),
        pods_(context, owners_, informer(resources::kPods), flavor.kind,
              [this](const api::Object& owner) { return selector_of(owner); }),
        control_(context, pods_.informer()),
        tallies_(context.env, flavor.name, pods_) {
    owners_.add_index(ControllerRefManager::kIndex, ControllerRefManager::index_keys);
  }

  std::string_view name() const override { return flavor_.name; }

  void watch(WorkQueue& queue) override {
    pods_.watch(queue, kMaxStatusDelay);
    tallies_.watch();
    owners_.add_handler([this](const ObjectPtr& previous, const ObjectPtr& current) {
      pods_.owner_changed(previous, current);
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  using TallyPtr = std::shared_ptr<ReplicaTally>;

  Result<api::LabelSelector> selector_of(const api::Object& owner) const {
    const Value& selector = owner["spec"]["selector"];
    if (flavor_.plain_selector) return api::LabelSelector::from_map(selector);
    return api::LabelSelector::from(selector);
  }
  Task<PodsPerNode> pods_of_siblings(ObjectPtr owner);
  Task<Result<void>> manage_replicas(ObjectPtr owner, TallyPtr tally, PodsPerNode crowding,
                                     Outcome* outcome, ManageFailure* failure);

  const KindTraits& flavor_;
  Informer& owners_;
  ControllerRefManager pods_;
  PodControl control_;
  OwnerTallies<ReplicaTally> tallies_;
};

Task<Result<Outcome>> ReplicaSetController::reconcile(NamespacedName key) {
  const ObjectPtr owner = owners_.get(key);
  Outcome outcome;
  if (!owner) {
    tallies_.erase(key);
    co_return outcome;
  }
  SKIFF_CO_TRY(const TallyPtr claimed, co_await tallies_.claimed(owner, &outcome));
  PodsPerNode crowding;
  if (claimed->counts(now()).replicas > (*owner)["spec"]["replicas"].as_int(1)) {
    crowding = co_await pods_of_siblings(owner);
  }
  const ReplicaCounts counts = claimed->counts(now());
  const TimePoint counted = context_.env.clock->now();
  ManageFailure failure;
  if (!owner->deleting()) {
    const Result<void> managed =
        co_await manage_replicas(owner, claimed, std::move(crowding), &outcome, &failure);
    if (!managed) outcome.retry = managed.error();
  }
  if (!outcome.requeue_after && counts.next_available) {
    outcome.requeue_after = *counts.next_available - (context_.env.clock->now() - counted);
  }
  Value status = replica_status(owner->root(), counts, failure, flavor_.with_terminating, now());
  const auto stored = co_await store_status(owners_, owner, std::move(status), &outcome);
  if (!stored) outcome.retry = stored.error();
  co_return outcome;
}

// How many active pods of the other ReplicaSets of the same Deployment run on each node.
Task<PodsPerNode> ReplicaSetController::pods_of_siblings(ObjectPtr owner) {
  PodsPerNode nodes;
  const Value* parent = api::controller_of(owner->root());
  if (parent == nullptr) co_return nodes;
  const std::vector<ObjectPtr> siblings =
      owners_.by_index(ControllerRefManager::kIndex, (*parent)["uid"].as_string());
  for (const ObjectPtr& listed : siblings) {
    // It may have been deleted or replaced while an earlier one was counted.
    const ObjectPtr sibling = owners_.get(listed->key());
    if (!sibling || sibling->ns() != owner->ns() || sibling->name() == owner->name()) continue;
    const Result<TallyPtr> tally = co_await tallies_.current(sibling);
    if (!tally) continue;
    for (const auto& [node, pods] : (*tally)->pods_per_node()) nodes[node] += pods;
  }
  co_return nodes;
}

Task<Result<void>> ReplicaSetController::manage_replicas(ObjectPtr owner, TallyPtr tally,
                                                         PodsPerNode crowding, Outcome* outcome,
                                                         ManageFailure* failure) {
  const ReplicaCounts counts = tally->counts(now());
  const std::int64_t missing = (*owner)["spec"]["replicas"].as_int(1) - counts.replicas;
  const std::int64_t limit =
      missing > 0 ? burst_size(owner->root(), kReplicaSetBurst) : kReplicaSetBurst;
  std::int64_t count = 0;
  std::vector<ObjectPtr> victims;
  if (missing > 0) {
    count = std::min({missing, limit, unscheduled_headroom(owner->root(), counts.unscheduled)});
    if (count == 0) event(*owner, "Warning", kUnscheduledReason, kUnscheduledMessage);
  } else if (missing < 0) {
    // Ranking visits all pods, so a large ReplicaSet deletes several bursts for each ranking.
    count = std::min(-missing, std::max(kReplicaSetBurst, counts.replicas / 10));
    for (const auto& [node, pods] : tally->pods_per_node()) crowding[node] += pods;
    victims = tally->pods_to_delete(static_cast<std::size_t>(count), crowding, now());
  }
  for (std::int64_t at = 0; at < count; at += limit) {
    const std::int64_t burst = std::min(limit, count - at);
    Result<void> done;
    if (missing > 0) {
      std::vector<Value> fresh(static_cast<std::size_t>(burst),
                               pod_from_template(*owner, (*owner)["spec"]["template"]));
      done = co_await control_.create(owner, std::move(fresh), outcome);
    } else {
      std::vector<ObjectPtr> some(victims.begin() + at, victims.begin() + at + burst);
      done = co_await control_.remove(owner, std::move(some), outcome);
    }
    if (!done) *failure = {missing > 0 ? "FailedCreate" : "FailedDelete", done.error().message};
    const ObjectPtr newest = owners_.get(owner->key());
    if (!done || !newest || newest->generation() != owner->generation()) co_return done;
  }
  if (count < std::abs(missing) && !outcome->empty()) outcome->requeue_after = Duration{};
  co_return Result<void>{};
}

}  // namespace

std::unique_ptr<Controller> make_replica_set(Context context, const Options&) {
  return std::make_unique<ReplicaSetController>(context, kReplicaSet);
}

std::unique_ptr<Controller> make_replication_controller(Context context, const Options&) {
  return std::make_unique<ReplicaSetController>(context, kReplicationController);
}

}  // namespace skiff::controllers
