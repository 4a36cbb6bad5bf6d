// The PodDisruptionBudget (PDB) controller: computes the allowed disruptions, which the eviction
// subresource enforces.
#include "controller.hpp"
#include "disruption/disruption_plan.hpp"
#include "kinds.hpp"
#include "pod_index.hpp"
#include "skiff/api/views/apps.hpp"
#include "skiff/api/views/autoscaling.hpp"

namespace skiff::controllers {
namespace {

namespace appsv1 = api::appsv1;

using BudgetPtr = Ptr<policyv1::PodDisruptionBudget>;
using OwnersByUid = std::map<std::string, Document<metav1::OwnerReference>>;

constexpr Duration kScaleRetryDelay = 30s;

// Compares the fields that BudgetTally reads.
bool same_for_budgets(corev1::Pod a, corev1::Pod b) {
  return api::is_ready(a) == api::is_ready(b) && a.deleting() == b.deleting() &&
         a.labels() == b.labels() &&
         a.metadata().owner_references() == b.metadata().owner_references();
}

class DisruptionController final : public LoopController {
 public:
  explicit DisruptionController(Context context) : LoopController(context, "disruption") {
    index_by_label(pods_);
    budgets_.add_index(kByLabel, [](policyv1::PodDisruptionBudget budget) {
      const auto selector = api::LabelSelector::from(budget.spec().selector().json());
      return selector ? selector_keys(budget.ns(), *selector) : std::vector<std::string>();
    });
    on_change(budgets_, [this](const BudgetPtr& previous, const BudgetPtr& current) {
      const NamespacedName key = (current ? current : previous)->key();
      // A tally with an outdated selector would miss pod changes. That of a deleted PDB is unused.
      const auto tally = tallies_.find(key);
      if (tally != tallies_.end() &&
          (!current || current->deleting() || !tally->second->applies_to(*current))) {
        tallies_.erase(tally);
      }
    });
    on_change(pods_, std::bind_front(&DisruptionController::pod_changed, this));
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  // Percentages refer to the owners' desired replicas, not to the existing pods.
  template <class Owner>
  CachedResource<Owner> watches_replicas() {
    watches<Owner>([this](Owner owner) { return budgets_.in_namespace(owner.ns()); },
                   when::changed([](Owner owner) { return replicas_or_default(owner.spec()); }));
    return resource<Owner>();
  }
  void pod_changed(const PodPtr& previous, const PodPtr& current);
  Result<std::shared_ptr<BudgetTally>> tally_of(policyv1::PodDisruptionBudget budget);
  std::optional<std::int64_t> cached_replicas(const std::string& ns,
                                              metav1::OwnerReference owner) const;
  OwnersByUid owners_of(policyv1::PodDisruptionBudget budget, const BudgetTally& pods) const;
  Task<Result<std::int64_t>> expected_scale(std::string ns, OwnersByUid owners) const;

  CachedResource<policyv1::PodDisruptionBudget> budgets_ =
      reconciles<policyv1::PodDisruptionBudget>();
  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
  CachedResource<appsv1::ReplicaSet> replica_sets_ = watches_replicas<appsv1::ReplicaSet>();
  CachedResource<appsv1::Deployment> deployments_ = watches_replicas<appsv1::Deployment>();
  CachedResource<corev1::ReplicationController> replication_controllers_ =
      watches_replicas<corev1::ReplicationController>();
  CachedResource<appsv1::StatefulSet> stateful_sets_ = watches_replicas<appsv1::StatefulSet>();
  RestMapper mapper_{resource<Crd>()};
  ScanCounter scan_counter_{context_.env, "disruption"};
  const bool incremental_ = sees_all_changes(context_.env);
  std::map<NamespacedName, std::shared_ptr<BudgetTally>> tallies_;
};

void DisruptionController::pod_changed(const PodPtr& previous, const PodPtr& current) {
  if (tallies_.empty() || (previous && current && same_for_budgets(*previous, *current))) return;
  const bool relabeled = !previous || !current || previous->labels() != current->labels();
  for (const PodPtr& pod : {relabeled ? previous : nullptr, current}) {
    if (!pod) continue;
    for (const std::string& key : selector_lookup_keys(*pod)) {
      for (const BudgetPtr& budget : budgets_.by_index(kByLabel, key)) {
        // A PDB without a tally is in the queue, or terminating.
        const auto tally = tallies_.find(budget->key());
        if (tally == tallies_.end() || !tally->second->selects(pod)) continue;
        tally->second->record(pod->name(), current);
        enqueue(tally->first);
      }
    }
  }
}

Result<std::shared_ptr<BudgetTally>> DisruptionController::tally_of(
    policyv1::PodDisruptionBudget budget) {
  const auto known = tallies_.find(budget.key());
  if (incremental_ && known != tallies_.end() && known->second->applies_to(budget)) {
    return known->second;
  }
  const metav1::LabelSelector spec = budget.spec().selector();
  SKIFF_TRY(const api::LabelSelector selector, api::LabelSelector::from(spec.json()));
  auto tally =
      std::make_shared<BudgetTally>(spec, selector, pod_candidates(pods_, budget.ns(), selector));
  tallies_.insert_or_assign(budget.key(), tally);
  return tally;
}

// spec.replicas of `owner`, or of its Deployment. Nullopt if it is not in a cache.
std::optional<std::int64_t> DisruptionController::cached_replicas(
    const std::string& ns, metav1::OwnerReference owner) const {
  const auto replicas_in = [&](const auto& cache) -> std::optional<std::int64_t> {
    const auto found = cache.get(ns, owner.name());
    if (!found || found->uid() != owner.uid()) return std::nullopt;
    return replicas_or_default(found->spec());
  };
  if (owner.kind() == "ReplicationController") return replicas_in(replication_controllers_);
  if (owner.kind() == "StatefulSet") return replicas_in(stateful_sets_);
  if (owner.kind() == "Deployment") return replicas_in(deployments_);
  if (owner.kind() != "ReplicaSet") return std::nullopt;
  const std::optional<std::int64_t> replicas = replicas_in(replica_sets_);
  const auto set = replica_sets_.get(ns, owner.name());
  const metav1::OwnerReference parent = api::controller_of(*set);
  return replicas && parent.kind() == "Deployment" ? cached_replicas(ns, parent) : replicas;
}

// Returns the owners that determine the replica count of `pods`, by UID.
OwnersByUid DisruptionController::owners_of(policyv1::PodDisruptionBudget budget,
                                            const BudgetTally& pods) const {
  OwnersByUid owners;
  for (const auto& [key, counted] : pods.owners()) {
    metav1::OwnerReference owner = *counted.reference;
    // Both ReplicaSets of a rollout lead to one Deployment, which counts once.
    const auto set =
        owner.kind() == "ReplicaSet" ? replica_sets_.get(budget.ns(), owner.name()) : nullptr;
    if (const auto parent = api::controller_of(*set); parent.kind() == "Deployment") owner = parent;
    owners.try_emplace(owner.uid(), owner);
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
Task<Result<std::int64_t>> DisruptionController::expected_scale(std::string ns,
                                                                OwnersByUid owners) const {
  std::int64_t sum = 0;
  for (const auto& [uid, reference] : owners) {
    const metav1::OwnerReference owner = *reference;
    if (const auto desired = cached_replicas(ns, owner)) {
      sum += *desired;
      continue;
    }
    SKIFF_CO_TRY(Ref ref, mapper_.find(owner.api_version(), owner.kind()));
    ref = ref.at(ns, owner.name()).sub("scale");
    const auto scale = co_await context_.client->get(ref);
    if (!scale)
      co_return annotate(scale.error(),
                         "failed to get the scale of " + owner.kind() + " " + owner.name());
    sum += api::autoscalingv1::Scale((*scale)->root()).spec().replicas();
  }
  co_return sum;
}

Task<Result<Outcome>> DisruptionController::reconcile(NamespacedName key) {
  Outcome outcome;
  const BudgetPtr budget = budgets_.get(key);
  if (!budget || budget->deleting()) co_return outcome;
  SKIFF_CO_TRY(const std::shared_ptr<BudgetTally> selected, tally_of(*budget));
  co_await selected->catch_up(&scan_counter_);
  if (selected->pods() == 0) event(*budget, "Normal", "NoPods", "No matching pods found");
  Result<std::int64_t> scale = 0;
  if (needs_scale(*budget)) {
    scale = co_await expected_scale(key.ns, owners_of(*budget, *selected));
  }
  if (!scale) event(*budget, "Warning", "CalculateExpectedPodCountFailed", scale.error().message);
  // Allow no evictions while the expected pod count is unknown.
  BudgetPlan plan = plan_budget(*budget, *selected, scale ? *scale : 0, now());
  outcome.requeue_after = scale ? plan.requeue_after : kScaleRetryDelay;
  if (*plan.status == budget->status()) co_return outcome;
  Document next(*budget);
  next.edit().set_status(std::move(plan.status));
  SKIFF_CO_CHECK(co_await budgets_.update(std::move(next), &outcome, "status"));
  co_return outcome;
}

}  // namespace

std::unique_ptr<Controller> make_disruption(Context context, const Options&) {
  return std::make_unique<DisruptionController>(context);
}

}  // namespace skiff::controllers
