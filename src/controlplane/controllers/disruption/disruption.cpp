// The PodDisruptionBudget (PDB) controller: computes the allowed disruptions, which the eviction
// subresource enforces.
#include <array>

#include "custom_resources.hpp"
#include "pod_index.hpp"
#include "pod_tally.hpp"
#include "skiff/api/editors/policy.hpp"
#include "skiff/api/views/apps.hpp"
#include "skiff/api/views/autoscaling.hpp"

namespace skiff::controllers {
namespace {

namespace policyv1 = api::policyv1;

// The pods that one PDB selects.
class BudgetTally final : public PodTally {
 public:
  struct Owner {
    Document<metav1::OwnerReference> reference;
    std::int64_t pods = 0;
  };
  // The pods' controllers, by UID, API version, kind and name.
  using Owners = std::map<std::array<std::string, 4>, Owner>;

  // Keeps its estimated size in `total_bytes`, which must outlive it.
  BudgetTally(metav1::LabelSelector selector_spec, api::LabelSelector selector,
              std::vector<PodPtr> initial, std::size_t& total_bytes)
      : PodTally(std::move(initial)),
        total_bytes_(total_bytes),
        selector_spec_(selector_spec),
        selector_(std::move(selector)) {}
  BudgetTally(const BudgetTally&) = delete;
  ~BudgetTally() override { total_bytes_ -= bytes_; }

  bool applies_to(policyv1::PodDisruptionBudget budget) const {
    return budget.spec().selector() == *selector_spec_;
  }
  bool selects(const PodPtr& pod) const { return pod && selector_.matches(pod->labels().json()); }
  void set(const std::string& name, const PodPtr& pod) override;

  std::int64_t pods() const { return std::ssize(pods_); }
  std::int64_t healthy() const { return healthy_; }
  // False for a pod that is not selected.
  bool is_healthy(const std::string& name) const;
  bool is_active(const std::string& name) const;
  const Owners& owners() const { return owners_; }
  // The name of the first pod with this controller, or "".
  std::string pod_of(const std::string& owner_uid) const;
  // The names of the pods without a controller.
  const std::set<std::string>& unmanaged() const { return unmanaged_; }

  bool is_placeholder = false;  // it has no pods, and serves only to match changed ones

 private:
  struct Selected {
    std::optional<Owners::iterator> owner;
    bool active;  // not being deleted
    bool healthy;
    std::size_t bytes = 256;
  };

  std::size_t& total_bytes_;
  std::size_t bytes_ = 0;
  Document<metav1::LabelSelector> selector_spec_;
  api::LabelSelector selector_;
  std::map<std::string, Selected> pods_;
  std::int64_t healthy_ = 0;
  Owners owners_;
  std::set<std::string> unmanaged_;
};

struct BudgetPlan {
  Document<policyv1::PodDisruptionBudgetStatus> status;
  std::optional<Duration> requeue_after;
  std::vector<std::string> not_deleted;  // pods whose eviction was granted and has timed out
};

// An eviction that was granted and did not happen is forgotten after this.
constexpr Duration kDeletionTimeout = 2min;
constexpr Duration kScaleRetryDelay = 30s;
// Tallies only save time. Kept for all PDBs that select the same pods, they would take the product
// of both in memory, so those beyond these bounds are built again for each reconcile.
constexpr std::size_t kMaxTalliesPerPod = 2, kTallyBytesPerPod = 2048, kMinTallyBytes = 1 << 20;

// Removes the evictions that have taken effect or timed out from status.disruptedPods.
void prune_disrupted_pods(BudgetPlan& plan, api::MapView<std::string> disrupted,
                          const BudgetTally& pods, WallTime now) {
  plan.status.edit().clear_disrupted_pods();
  for (const auto [name, time] : disrupted) {
    if (!pods.is_active(std::string(name))) continue;
    const Duration left = time_of(time).value_or(WallTime{}) + kDeletionTimeout - now;
    if (left <= Duration{}) {
      plan.not_deleted.emplace_back(name);
      continue;
    }
    plan.status.edit().disrupted_pods().set(name, time);
    keep_earliest(plan.requeue_after, left);
  }
}

void set_allowed(Editor<policyv1::PodDisruptionBudgetStatus> status, std::int64_t allowed,
                 std::string_view reason, std::string_view message, WallTime now) {
  status.set_disruptions_allowed(allowed);
  set_observed_condition(status,
                         {"DisruptionAllowed", allowed > 0 ? "True" : "False", reason, message},
                         status.view().observed_generation(), now);
}

// status.expectedPods and status.desiredHealthy.
struct PodCounts {
  std::int64_t expected;
  std::int64_t healthy;
};

PodCounts required_counts(policyv1::PodDisruptionBudgetSpec spec, std::int64_t pods,
                          std::int64_t scale) {
  const Value& limit = spec.max_unavailable();
  if (!limit.is_null()) {
    const std::int64_t down = int_or_percent(limit, scale, true, 0);
    return {scale, std::max<std::int64_t>(0, scale - down)};
  }
  const Value& minimum = spec.min_available();
  if (minimum.is_string()) return {scale, int_or_percent(minimum, scale, true, 0)};
  return {minimum.is_null() ? 0 : pods, minimum.as_int()};
}

void BudgetTally::set(const std::string& name, const PodPtr& pod) {
  if (const auto old = pods_.extract(name)) {
    if (old.mapped().healthy) --healthy_;
    bytes_ -= old.mapped().bytes;
    total_bytes_ -= old.mapped().bytes;
    const auto owner = old.mapped().owner;
    if (owner && --(*owner)->second.pods == 0) owners_.erase(*owner);
    unmanaged_.erase(name);
  }
  if (!selects(pod)) return;
  Selected selected{std::nullopt, !pod->deleting(), !pod->deleting() && api::is_ready(*pod)};
  if (const auto reference = api::controller_of(*pod); reference.is_set()) {
    selected.owner = owners_
                         .try_emplace({reference.uid(), reference.api_version(), reference.kind(),
                                       reference.name()})
                         .first;
    Owner& owner = (*selected.owner)->second;
    if (owner.pods++ == 0) {
      owner.reference = Document(reference);
      selected.bytes += 2 * owner.reference->json().footprint();
    }
  } else {
    unmanaged_.insert(name);
  }
  if (selected.healthy) ++healthy_;
  bytes_ += selected.bytes;
  total_bytes_ += selected.bytes;
  pods_.emplace(name, selected);
}

bool BudgetTally::is_healthy(const std::string& name) const {
  const auto pod = pods_.find(name);
  return pod != pods_.end() && pod->second.healthy;
}

bool BudgetTally::is_active(const std::string& name) const {
  const auto pod = pods_.find(name);
  return pod != pods_.end() && pod->second.active;
}

std::string BudgetTally::pod_of(const std::string& owner_uid) const {
  for (const auto& [name, pod] : pods_) {
    if (pod.owner && (*pod.owner)->second.reference->uid() == owner_uid) return name;
  }
  return "";
}

// Returns true if the PDB depends on the desired replicas of its pods' owners.
bool needs_scale(policyv1::PodDisruptionBudget budget) {
  return budget.spec().has_max_unavailable() || budget.spec().min_available().is_string();
}

// `scale`: the sum of the desired replicas of the owners of `pods`. If it is unknown, the counts
// stay and no eviction is allowed.
BudgetPlan plan_budget(policyv1::PodDisruptionBudget budget, const BudgetTally& pods,
                       const Result<std::int64_t>& scale, WallTime now) {
  BudgetPlan plan;
  plan.status = Document(budget.status());
  const auto status = plan.status.edit();
  if (!scale) {
    set_allowed(status, 0, "SyncFailed", scale.error().message, now);
    plan.requeue_after = kScaleRetryDelay;
    return plan;
  }
  prune_disrupted_pods(plan, budget.status().disrupted_pods(), pods, now);
  const PodCounts required = required_counts(budget.spec(), pods.pods(), *scale);
  std::int64_t healthy = pods.healthy();
  for (const auto [name, time] : plan.status->disrupted_pods()) {
    if (pods.is_healthy(std::string(name))) --healthy;
  }
  const std::int64_t allowed =
      required.expected <= 0 ? 0 : std::max<std::int64_t>(0, healthy - required.healthy);
  status.set_current_healthy(healthy)
      .set_desired_healthy(required.healthy)
      .set_expected_pods(required.expected)
      .set_observed_generation(budget.generation());
  set_allowed(status, allowed, allowed > 0 ? "SufficientPods" : "InsufficientPods", "", now);
  return plan;
}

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
  std::size_t tally_bytes_ = 0;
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
        enqueue(tally->first);
        if (tally->second->is_placeholder || matching.size() >= kMaxTalliesPerPod) {
          tallies_.erase(tally);
        } else {
          tally->second->record(pod->name(), current);
        }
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
  if (incremental_ && known != tallies_.end() && !known->second->is_placeholder &&
      known->second->applies_to(budget)) {
    return known->second;
  }
  const metav1::LabelSelector spec = budget.spec().selector();
  SKIFF_TRY(const api::LabelSelector selector, api::LabelSelector::from(spec.json()));
  auto tally = std::make_shared<BudgetTally>(
      spec, selector, pod_candidates(pods_, budget.ns(), selector), tally_bytes_);
  auto kept = tally;
  if (tally_bytes_ > kMinTallyBytes + pods_.size() * kTallyBytesPerPod) {
    kept = std::make_shared<BudgetTally>(spec, selector, std::vector<PodPtr>(), tally_bytes_);
    kept->is_placeholder = true;
  }
  tallies_.insert_or_assign(budget.key(), std::move(kept));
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
