#include "disruption/disruption_plan.hpp"

namespace skiff::controllers {
namespace {

// An eviction that was granted and did not happen is forgotten after this.
constexpr Duration kDeletionTimeout = 2min;
constexpr Duration kScaleRetryDelay = 30s;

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
    plan.requeue_after = std::min(plan.requeue_after.value_or(left), left);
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

}  // namespace

BudgetTally::BudgetTally(metav1::LabelSelector selector_spec, api::LabelSelector selector,
                         std::vector<PodPtr> initial)
    : PodTally(std::move(initial)), selector_spec_(selector_spec), selector_(std::move(selector)) {}

bool BudgetTally::applies_to(policyv1::PodDisruptionBudget budget) const {
  return budget.spec().selector() == *selector_spec_;
}

void BudgetTally::set(const std::string& name, const PodPtr& pod) {
  if (const auto old = pods_.extract(name)) {
    if (old.mapped().healthy) --healthy_;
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
    if (owner.pods++ == 0) owner.reference = Document(reference);
  } else {
    unmanaged_.insert(name);
  }
  if (selected.healthy) ++healthy_;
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

bool needs_scale(policyv1::PodDisruptionBudget budget) {
  return budget.spec().has_max_unavailable() || budget.spec().min_available().is_string();
}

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

}  // namespace skiff::controllers
