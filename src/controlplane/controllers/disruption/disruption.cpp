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

// The cached object that `owner` refers to, or null.
template <class T>
Ptr<T> cached_owner(const CachedResource<T>& cache, const std::string& ns,
                    metav1::OwnerReference owner) {
  const Ptr<T> found = owner.kind() == T::kResource.kind ? cache.get(ns, owner.name()) : nullptr;
  return found->uid() == owner.uid() ? found : nullptr;
}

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
      if (tally != tallies_.end() && (!current || !tally->second->applies_to(*current))) {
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
  Task<Result<std::int64_t>> expected_scale(std::string ns, const BudgetTally* pods) const;
  Task<Result<ObjectPtr>> read_scale(std::string ns, metav1::OwnerReference owner) const;

  CachedResource<policyv1::PodDisruptionBudget> budgets_ =
      reconciles<policyv1::PodDisruptionBudget>();
  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
  CachedResource<appsv1::ReplicaSet> replica_sets_ = watches_replicas<appsv1::ReplicaSet>();
  CachedResource<appsv1::Deployment> deployments_ = watches_replicas<appsv1::Deployment>();
  CachedResource<corev1::ReplicationController> replication_controllers_ =
      watches_replicas<corev1::ReplicationController>();
  CachedResource<appsv1::StatefulSet> stateful_sets_ = watches_replicas<appsv1::StatefulSet>();
  RestMapper mapper_{resource<Crd>()};
  metrics::Counter& examined_ = examined_objects(context_.env, "disruption");
  const bool incremental_ = sees_all_changes(context_.env);
  std::map<NamespacedName, std::shared_ptr<BudgetTally>> tallies_;
};

void DisruptionController::pod_changed(const PodPtr& previous, const PodPtr& current) {
  if (tallies_.empty() || (previous && current && same_for_budgets(*previous, *current))) return;
  const bool relabeled = !previous || !current || previous->labels() != current->labels();
  for (const PodPtr& pod : {relabeled ? previous : nullptr, current}) {
    if (!pod) continue;
    std::set<std::string> matching;
    for (const std::string& key : selector_lookup_keys(*pod)) {
      for (const BudgetPtr& budget : budgets_.by_index(kByLabel, key)) {
        // A PDB without a tally is in the queue.
        const auto tally = tallies_.find(budget->key());
        if (tally == tallies_.end() || !tally->second->selects(pod)) continue;
        tally->second->record(pod->name(), current);
        enqueue(tally->first);
        matching.insert(budget->name());
      }
    }
    if (matching.size() < 2 || (current && pod != current)) continue;
    event(
        *pod, "Warning", "MultiplePodDisruptionBudgets",
        fmt::format(
            "The pod cannot be evicted: several PodDisruptionBudgets select it, such as {} and {}",
            *matching.begin(), *matching.rbegin()));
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

// Null if the owner does not exist.
Task<Result<ObjectPtr>> DisruptionController::read_scale(std::string ns,
                                                         metav1::OwnerReference owner) const {
  SKIFF_CO_TRY(const Ref ref, mapper_.find(owner.api_version(), owner.kind()));
  const auto scale = co_await context_.client->get(ref.at(ns, owner.name()).sub("scale"));
  if (scale) co_return (*scale)->uid() == owner.uid() ? *scale : ObjectPtr();
  const Error& error = scale.error();
  if (error.code != Code::not_found) co_return error;
  if (error.details && !error.details->name.empty()) co_return ObjectPtr();
  co_return Error{Code::not_found,
                  fmt::format("{}{}{} does not implement the scale subresource", ref.resource,
                              ref.group.empty() ? "" : ".", ref.group)};
}

// Sums the owners' desired replicas.
Task<Result<std::int64_t>> DisruptionController::expected_scale(std::string ns,
                                                                const BudgetTally* pods) const {
  std::int64_t sum = 0;
  std::set<std::string> counted;  // both ReplicaSets of a rollout lead to one Deployment
  const auto count = [&](auto owner) {
    if (owner && counted.insert(owner->uid()).second) sum += replicas_or_default(owner->spec());
    return static_cast<bool>(owner);
  };
  // Only the reconcile of this PDB changes the tally.
  for (const auto& entry : pods->owners()) {
    const metav1::OwnerReference owner = *entry.second.reference;
    const auto set = cached_owner(replica_sets_, ns, owner);
    if (count(cached_owner(deployments_, ns, api::controller_of(*set))) || count(set) ||
        count(cached_owner(stateful_sets_, ns, owner)) ||
        count(cached_owner(replication_controllers_, ns, owner))) {
      continue;
    }
    SKIFF_CO_TRY(const ObjectPtr scale, co_await read_scale(ns, owner));
    if (!scale) {
      co_return Error{Code::not_found, fmt::format("found no controllers for pod \"{}\"",
                                                   pods->pod_of(owner.uid()))};
    }
    if (counted.insert(owner.uid()).second)
      sum += api::autoscalingv1::Scale(scale->root()).spec().replicas();
  }
  co_return sum;
}

Task<Result<Outcome>> DisruptionController::reconcile(NamespacedName key) {
  Outcome outcome;
  const BudgetPtr budget = budgets_.get(key);
  if (!budget) co_return outcome;
  SKIFF_CO_TRY(const std::shared_ptr<BudgetTally> selected, tally_of(*budget));
  selected->catch_up(examined_);
  if (selected->pods() == 0) event(*budget, "Normal", "NoPods", "No matching pods found");
  Result<std::int64_t> scale = 0;
  if (needs_scale(*budget)) scale = co_await expected_scale(key.ns, selected.get());
  if (!scale) {
    event(*budget, "Warning", "CalculateExpectedPodCountFailed",
          "Failed to calculate the number of expected pods: " + scale.error().message);
  } else if (needs_scale(*budget) && !selected->unmanaged().empty()) {
    event(*budget, "Warning", "UnmanagedPods",
          "Selected pods have no controller and do not count, such as " +
              *selected->unmanaged().rbegin());
  }
  BudgetPlan plan = plan_budget(*budget, *selected, scale, now());
  outcome.requeue_after = plan.requeue_after;
  outcome.pending = plan.status->current_healthy() < plan.status->expected_pods();
  SKIFF_CO_CHECK(co_await budgets_.store_status(budget, std::move(plan.status), &outcome));
  for (const std::string& name : plan.not_deleted) {
    if (const PodPtr pod = pods_.get(key.ns, name))
      event(
          *pod, "Warning", "NotDeleted",
          fmt::format("PodDisruptionBudget {} granted an eviction that did not happen", key.name));
  }
  co_return outcome;
}

}  // namespace

std::unique_ptr<Controller> make_disruption(Context context, const Options&) {
  return std::make_unique<DisruptionController>(context);
}

}  // namespace skiff::controllers
