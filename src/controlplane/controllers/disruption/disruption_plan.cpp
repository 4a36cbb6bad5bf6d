#include "disruption/disruption_plan.hpp"

namespace skiff::controllers {
namespace {

// An eviction that was granted and did not happen is forgotten after this.
constexpr Duration kDeletionTimeout = 2min;

// Removes the evictions that have taken effect or timed out from status.disruptedPods. Returns the
// time until the next one times out.
std::optional<Duration> prune_disrupted_pods(Editor<policyv1::PodDisruptionBudgetStatus> status,
                                             api::MapView<std::string> disrupted,
                                             const BudgetTally& pods, WallTime now) {
  std::optional<Duration> next;
  status.clear_disrupted_pods();
  for (const auto [name, time] : disrupted) {
    const auto granted = time_of(time);
    if (!pods.is_active(std::string(name)) || !granted) continue;
    const Duration left = *granted + kDeletionTimeout - now;
    if (left <= Duration{}) continue;
    status.disrupted_pods().set(name, time);
    next = std::min(next.value_or(left), left);
  }
  return next;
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
  return {pods, minimum.is_null() ? 1 : minimum.as_int()};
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

bool needs_scale(policyv1::PodDisruptionBudget budget) {
  return budget.spec().has_max_unavailable() || budget.spec().min_available().is_string();
}

BudgetPlan plan_budget(policyv1::PodDisruptionBudget budget, const BudgetTally& pods,
                       std::int64_t scale, WallTime now) {
  BudgetPlan plan;
  plan.status = Document(budget.status());
  const auto status = plan.status.edit();
  plan.requeue_after = prune_disrupted_pods(status, budget.status().disrupted_pods(), pods, now);
  const PodCounts required = required_counts(budget.spec(), pods.pods(), scale);
  std::int64_t healthy = pods.healthy();
  for (const auto [name, time] : plan.status->disrupted_pods()) {
    if (pods.is_healthy(std::string(name))) --healthy;
  }
  const std::int64_t allowed =
      required.expected <= 0 ? 0 : std::max<std::int64_t>(0, healthy - required.healthy);
  status.set_current_healthy(healthy)
      .set_desired_healthy(required.healthy)
      .set_expected_pods(required.expected)
      .set_disruptions_allowed(allowed)
      .set_observed_generation(budget.generation());
  Document<metav1::Condition> condition;
  condition.edit()
      .set_type("DisruptionAllowed")
      .set_status(allowed > 0 ? "True" : "False")
      .set_last_transition_time(format_time(now))
      .set_reason(allowed > 0 ? "SufficientPods" : "InsufficientPods")
      .set_message("")
      .set_observed_generation(omit_empty(budget.generation()));
  const metav1::Condition current = api::find_condition(*plan.status, "DisruptionAllowed");
  if (current.status() == condition->status() && current.reason() == condition->reason() &&
      current.observed_generation() == budget.generation()) {
    return plan;
  }
  set_condition(status, std::move(condition));
  return plan;
}

}  // namespace skiff::controllers
