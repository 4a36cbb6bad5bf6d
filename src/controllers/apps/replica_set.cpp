// The ReplicaSet and ReplicationController controllers: maintain the desired number of pods.
#include "apps/replica_set.hpp"

#include "burst.hpp"
#include "controller_ref_manager.hpp"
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
        control_(context, pods_.informer()) {}

  std::string_view name() const override { return flavor_.name; }

  void watch(WorkQueue& queue) override {
    owners_.add_handler([&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      // Ignore status-only updates, which would cause an immediate resync.
      const bool same = previous && current && previous->uid() == current->uid() &&
                        previous->generation() == current->generation();
      const auto pods =
          static_cast<std::size_t>(same ? (*current)["status"]["replicas"].as_int() : 0);
      queue.add_after((current ? current : previous)->key(), batch_period(pods));
    });
    pods_.watch(queue);
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  Result<api::LabelSelector> selector_of(const api::Object& owner) const {
    const Value& selector = owner["spec"]["selector"];
    if (flavor_.plain_selector) return api::LabelSelector::from_map(selector);
    return api::LabelSelector::from(selector);
  }
  Task<Result<void>> manage_replicas(ObjectPtr owner, std::vector<ObjectPtr> active,
                                     Outcome* outcome, ManageFailure* failure);
  std::map<std::string, int> pods_per_node(const api::Object& owner,
                                           std::span<const ObjectPtr> active) const;

  const KindTraits& flavor_;
  Informer& owners_;
  ControllerRefManager pods_;
  PodControl control_;
};

Task<Result<Outcome>> ReplicaSetController::reconcile(NamespacedName key) {
  const ObjectPtr owner = owners_.get(key);
  Outcome outcome;
  if (!owner) co_return outcome;
  SKIFF_CO_TRY(const api::LabelSelector selector, selector_of(*owner));
  std::vector<ObjectPtr> candidates;
  std::vector<ObjectPtr> terminating;
  for (ObjectPtr& pod : pods_.candidates(*owner)) {
    if (pod_active(pod->root())) {
      candidates.push_back(std::move(pod));
    } else if (pod_terminating(pod->root()) && controlled_by(pod->root(), owner->uid())) {
      terminating.push_back(std::move(pod));
    }
  }
  SKIFF_CO_TRY(const std::vector<ObjectPtr> active,
               co_await pods_.claim(owner, selector, std::move(candidates), &outcome));
  ManageFailure failure;
  if (!owner->deleting()) {
    const Result<void> managed = co_await manage_replicas(owner, active, &outcome, &failure);
    if (!managed) outcome.retry = managed.error();
  }
  const ReplicaCounts counts = count_replicas(owner->root(), active, terminating, now());
  if (!outcome.requeue_after) outcome.requeue_after = counts.next_available;
  Value status = replica_status(owner->root(), counts, failure, flavor_.with_terminating, now());
  const auto stored = co_await store_status(owners_, owner, std::move(status), &outcome);
  if (!stored) outcome.retry = stored.error();
  co_return outcome;
}

Task<Result<void>> ReplicaSetController::manage_replicas(ObjectPtr owner,
                                                         std::vector<ObjectPtr> active,
                                                         Outcome* outcome, ManageFailure* failure) {
  const std::int64_t desired = (*owner)["spec"]["replicas"].as_int(1);
  const std::int64_t missing = desired - static_cast<std::int64_t>(active.size());
  const std::int64_t limit =
      missing > 0 ? burst_size(owner->root(), kReplicaSetBurst) : kReplicaSetBurst;
  // A large ReplicaSet runs several bursts per scan of its pods. The next sync follows immediately.
  std::int64_t count = std::min(std::abs(missing), std::max(limit, std::ssize(active) / 2));
  if (missing > 0) {
    count = std::min(count, unscheduled_headroom(owner->root(), active));
    if (count == 0) event(*owner, "Warning", kUnscheduledReason, kUnscheduledMessage);
  }
  std::vector<ObjectPtr> victims;
  if (missing < 0) {
    const std::map<std::string, int> pods_on_node = pods_per_node(*owner, active);
    victims =
        pods_to_delete(std::move(active), static_cast<std::size_t>(count), pods_on_node, now());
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

// How many active pods of this owner and its siblings (the other ReplicaSets of one Deployment) run
// on each node.
std::map<std::string, int> ReplicaSetController::pods_per_node(
    const api::Object& owner, std::span<const ObjectPtr> active) const {
  std::map<std::string, int> nodes;
  const auto count = [&](const ObjectPtr& pod) {
    const std::string& node = (*pod)["spec"]["nodeName"].as_string();
    if (!node.empty() && pod_active(pod->root())) ++nodes[node];
  };
  const Value* parent = api::controller_of(owner.root());
  if (parent == nullptr) {
    std::ranges::for_each(active, count);
    return nodes;
  }
  for (const ObjectPtr& sibling : owners_.in_namespace(owner.ns())) {
    if (!controlled_by(sibling->root(), (*parent)["uid"].as_string())) continue;
    std::ranges::for_each(pods_.of(*sibling), count);
  }
  return nodes;
}

}  // namespace

std::unique_ptr<Controller> make_replica_set(Context context, const Options&) {
  return std::make_unique<ReplicaSetController>(context, kReplicaSet);
}

std::unique_ptr<Controller> make_replication_controller(Context context, const Options&) {
  return std::make_unique<ReplicaSetController>(context, kReplicationController);
}

}  // namespace skiff::controllers
