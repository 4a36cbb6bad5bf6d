// The PodDisruptionBudget (PDB) controller: computes the allowed disruptions, which the eviction
// subresource enforces.
#include "controller.hpp"
#include "disruption/disruption_plan.hpp"
#include "kinds.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::controllers {
namespace {

constexpr Duration kScaleRetryDelay = 30s;

class DisruptionController final : public LoopController {
 public:
  explicit DisruptionController(Context context)
      : LoopController(context),
        budgets_(informer(resources::kPodDisruptionBudgets)),
        pods_(informer(resources::kPods)),
        replica_sets_(informer(resources::kReplicaSets)),
        deployments_(informer(resources::kDeployments)),
        replication_controllers_(informer(resources::kReplicationControllers)),
        stateful_sets_(informer(resources::kStatefulSets)),
        kinds_(informer(resources::kCustomResourceDefinitions)) {}

  std::string_view name() const override { return "disruption"; }

  void watch(WorkQueue& queue) override {
    budgets_.add_handler([&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      queue.add((current ? current : previous)->key());
    });
    pods_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      pod_changed(previous, current, queue);
    });
    // Percentages refer to the owners' desired replicas, not to the existing pods.
    for (Informer* owners :
         {&replica_sets_, &deployments_, &replication_controllers_, &stateful_sets_}) {
      owners->add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
        if (previous && current &&
            (*previous)["spec"]["replicas"] == (*current)["spec"]["replicas"]) {
          return;
        }
        for (const ObjectPtr& budget :
             budgets_.in_namespace((current ? current : previous)->ns())) {
          queue.add(budget->key());
        }
      });
    }
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  void pod_changed(const ObjectPtr& previous, const ObjectPtr& current, WorkQueue& queue) const;
  std::optional<std::int64_t> wanted_by(const std::string& ns, const Value& owner) const;
  std::map<std::string, Value> owners_of(const api::Object& budget,
                                         std::span<const ObjectPtr> pods) const;
  Task<Result<std::int64_t>> expected_scale(std::string ns,
                                            std::map<std::string, Value> owners) const;

  Informer& budgets_;
  Informer& pods_;
  Informer& replica_sets_;
  Informer& deployments_;
  Informer& replication_controllers_;
  Informer& stateful_sets_;
  Kinds kinds_;
};

void DisruptionController::pod_changed(const ObjectPtr& previous, const ObjectPtr& current,
                                       WorkQueue& queue) const {
  const api::Object& pod = current ? *current : *previous;
  for (const ObjectPtr& budget : budgets_.in_namespace(pod.ns())) {
    const auto selector = api::LabelSelector::from((*budget)["spec"]["selector"]);
    if (!selector) continue;
    const bool before = previous && selector->matches(previous->labels());
    const bool after = current && selector->matches(current->labels());
    if (before || after) queue.add(budget->key());
  }
}

// spec.replicas of the object that decides how many pods there are; nothing when it is not known.
std::optional<std::int64_t> DisruptionController::wanted_by(const std::string& ns,
                                                            const Value& owner) const {
  const std::string& kind = owner["kind"].as_string();
  const Informer* sets = nullptr;
  if (kind == "ReplicaSet") sets = &replica_sets_;
  if (kind == "ReplicationController") sets = &replication_controllers_;
  if (kind == "StatefulSet") sets = &stateful_sets_;
  if (kind == "Deployment") sets = &deployments_;
  const ObjectPtr found = sets == nullptr ? nullptr : sets->get(ns, owner["name"].as_string());
  if (!found || found->uid() != owner["uid"].as_string()) return std::nullopt;
  const Value* above = kind == "ReplicaSet" ? api::controller_of(found->root()) : nullptr;
  if (above != nullptr && (*above)["kind"].as_string() == "Deployment") {
    return wanted_by(ns, *above);
  }
  return (*found)["spec"]["replicas"].as_int(1);
}

// Returns the owners that determine the replica count of `pods`, by UID.
std::map<std::string, Value> DisruptionController::owners_of(
    const api::Object& budget, std::span<const ObjectPtr> pods) const {
  std::map<std::string, Value> owners;
  std::string unmanaged;
  for (const ObjectPtr& pod : pods) {
    const Value* owner = api::controller_of(pod->root());
    // Both sets of a rollout lead to one Deployment, which counts once.
    if (owner != nullptr && (*owner)["kind"].as_string() == "ReplicaSet") {
      const ObjectPtr set = replica_sets_.get(pod->ns(), (*owner)["name"].as_string());
      const Value* above = set ? api::controller_of(set->root()) : nullptr;
      if (above != nullptr && (*above)["kind"].as_string() == "Deployment") owner = above;
    }
    if (owner != nullptr) {
      owners.try_emplace((*owner)["uid"].as_string(), *owner);
    } else {
      unmanaged = pod->name();
    }
  }
  if (!unmanaged.empty()) {
    event(
        budget, "Warning", "UnmanagedPods",
        "Pods selected by this PodDisruptionBudget have no controller and do not count, such as: " +
            unmanaged);
  }
  return owners;
}

// Sums the owners' desired replicas. Custom resources are read through their scale subresource.
Task<Result<std::int64_t>> DisruptionController::expected_scale(
    std::string ns, std::map<std::string, Value> owners) const {
  std::int64_t sum = 0;
  for (const auto& [uid, owner] : owners) {
    if (const auto desired = wanted_by(ns, owner)) {
      sum += *desired;
      continue;
    }
    SKIFF_CO_TRY(Ref ref, kinds_.find(owner["apiVersion"].as_string(), owner["kind"].as_string()));
    ref = ref.at(ns, owner["name"].as_string()).sub("scale");
    const auto scale = co_await context_.client->get(ref);
    if (!scale)
      co_return annotate(scale.error(), "failed to get the scale of " + owner["kind"].as_string() +
                                            " " + owner["name"].as_string());
    sum += (**scale)["spec"]["replicas"].as_int();
  }
  co_return sum;
}

Task<Result<Outcome>> DisruptionController::reconcile(NamespacedName key) {
  Outcome outcome;
  const ObjectPtr budget = budgets_.get(key);
  if (!budget || budget->deleting()) co_return outcome;
  SKIFF_CO_TRY(const api::LabelSelector selector,
               api::LabelSelector::from((*budget)["spec"]["selector"]));
  std::vector<ObjectPtr> selected;
  for (ObjectPtr& pod : pods_.in_namespace(key.ns)) {
    if (selector.matches(pod->labels())) selected.push_back(std::move(pod));
  }
  if (selected.empty()) event(*budget, "Normal", "NoPods", "No matching pods found");
  Result<std::int64_t> scale = 0;
  if (needs_scale(budget->root())) {
    auto owners = owners_of(*budget, selected);
    scale = co_await expected_scale(key.ns, std::move(owners));
  }
  if (!scale) event(*budget, "Warning", "CalculateExpectedPodCountFailed", scale.error().message);
  // Allow no evictions while the expected pod count is unknown.
  BudgetPlan plan = plan_budget(budget->root(), selected, scale ? *scale : 0, now());
  outcome.requeue_after = scale ? plan.requeue_after : kScaleRetryDelay;
  if (plan.status == (*budget)["status"]) co_return outcome;
  SKIFF_CO_TRY(const ObjectPtr written, co_await update_status(resources::kPodDisruptionBudgets,
                                                               budget, std::move(plan.status)));
  outcome.wrote(budgets_, *written);
  co_return outcome;
}

}  // namespace

std::unique_ptr<Controller> make_disruption(Context context, const Options&) {
  return std::make_unique<DisruptionController>(context);
}

}  // namespace skiff::controllers
