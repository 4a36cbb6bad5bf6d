// The PodDisruptionBudget (PDB) controller: computes the allowed disruptions, which the eviction
// subresource enforces.
#include "controller.hpp"
#include "disruption/disruption_plan.hpp"
#include "kinds.hpp"
#include "pod_index.hpp"

namespace skiff::controllers {
namespace {

constexpr Duration kScaleRetryDelay = 30s;

// Compares the fields that BudgetTally reads.
bool same_for_budgets(const api::Object& a, const api::Object& b) {
  return api::is_ready(a.root()) == api::is_ready(b.root()) && a.deleting() == b.deleting() &&
         a.labels() == b.labels() &&
         a.metadata()["ownerReferences"] == b.metadata()["ownerReferences"];
}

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
        kinds_(informer(resources::kCustomResourceDefinitions)),
        pacer_(context.env, "disruption") {
    index_by_label(pods_);
    budgets_.add_index(kByLabel, [](const api::Object& budget) {
      const auto selector = api::LabelSelector::from(budget["spec"]["selector"]);
      return selector ? selector_keys(budget.ns(), *selector) : std::vector<std::string>();
    });
  }

  std::string_view name() const override { return "disruption"; }

  void watch(WorkQueue& queue) override {
    budgets_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      const NamespacedName key = (current ? current : previous)->key();
      // The index no longer leads the changes of its pods to such a tally, or nothing reads it.
      const auto tally = tallies_.find(key);
      if (tally != tallies_.end() &&
          (!current || current->deleting() || !tally->second->applies_to(*current))) {
        tallies_.erase(tally);
      }
      queue.add(key);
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
  Result<std::shared_ptr<BudgetTally>> tally_of(const api::Object& budget);
  std::optional<std::int64_t> wanted_by(const std::string& ns, const Value& owner) const;
  std::map<std::string, Value> owners_of(const api::Object& budget, const BudgetTally& pods) const;
  Task<Result<std::int64_t>> expected_scale(std::string ns,
                                            std::map<std::string, Value> owners) const;

  Informer& budgets_;
  Informer& pods_;
  Informer& replica_sets_;
  Informer& deployments_;
  Informer& replication_controllers_;
  Informer& stateful_sets_;
  Kinds kinds_;
  ScanPacer pacer_;
  const bool incremental_ = sees_all_changes(context_.env);
  std::map<NamespacedName, std::shared_ptr<BudgetTally>> tallies_;
};

void DisruptionController::pod_changed(const ObjectPtr& previous, const ObjectPtr& current,
                                       WorkQueue& queue) const {
  if (tallies_.empty() || (previous && current && same_for_budgets(*previous, *current))) return;
  const bool relabeled = !previous || !current || previous->labels() != current->labels();
  for (const ObjectPtr& pod : {relabeled ? previous : nullptr, current}) {
    if (!pod) continue;
    for (const std::string& key : selector_lookup_keys(*pod)) {
      for (const ObjectPtr& budget : budgets_.by_index(kByLabel, key)) {
        // A PDB without a tally is in the queue, or terminating.
        const auto tally = tallies_.find(budget->key());
        if (tally == tallies_.end() || !tally->second->selects(pod)) continue;
        tally->second->record(pod->name(), current);
        queue.add(tally->first);
      }
    }
  }
}

Result<std::shared_ptr<BudgetTally>> DisruptionController::tally_of(const api::Object& budget) {
  const auto known = tallies_.find(budget.key());
  if (incremental_ && known != tallies_.end() && known->second->applies_to(budget)) {
    return known->second;
  }
  const Value& spec = budget["spec"]["selector"];
  SKIFF_TRY(const api::LabelSelector selector, api::LabelSelector::from(spec));
  auto tally =
      std::make_shared<BudgetTally>(spec, selector, pod_candidates(pods_, budget.ns(), selector));
  tallies_.insert_or_assign(budget.key(), tally);
  return tally;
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
std::map<std::string, Value> DisruptionController::owners_of(const api::Object& budget,
                                                             const BudgetTally& pods) const {
  std::map<std::string, Value> owners;
  for (const auto& [key, counted] : pods.owners()) {
    const Value* owner = &counted.reference;
    // Both sets of a rollout lead to one Deployment, which counts once.
    if ((*owner)["kind"].as_string() == "ReplicaSet") {
      const ObjectPtr set = replica_sets_.get(budget.ns(), (*owner)["name"].as_string());
      const Value* above = set ? api::controller_of(set->root()) : nullptr;
      if (above != nullptr && (*above)["kind"].as_string() == "Deployment") owner = above;
    }
    owners.try_emplace((*owner)["uid"].as_string(), *owner);
  }
  if (!pods.unmanaged().empty()) {
    event(
        budget, "Warning", "UnmanagedPods",
        "Pods selected by this PodDisruptionBudget have no controller and do not count, such as: " +
            *pods.unmanaged().rbegin());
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
  SKIFF_CO_TRY(const std::shared_ptr<BudgetTally> selected, tally_of(*budget));
  co_await selected->catch_up(&pacer_);
  if (selected->pods() == 0) event(*budget, "Normal", "NoPods", "No matching pods found");
  Result<std::int64_t> scale = 0;
  if (needs_scale(budget->root())) {
    auto owners = owners_of(*budget, *selected);
    scale = co_await expected_scale(key.ns, std::move(owners));
  }
  if (!scale) event(*budget, "Warning", "CalculateExpectedPodCountFailed", scale.error().message);
  // Allow no evictions while the expected pod count is unknown.
  BudgetPlan plan = plan_budget(budget->root(), *selected, scale ? *scale : 0, now());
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
