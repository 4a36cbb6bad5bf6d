#include "disruption/disruption_plan.hpp"

namespace skiff::controllers {
namespace {

// An eviction that was granted and did not happen is forgotten after this.
constexpr Duration kDeletionTimeout = 2min;

// Evictions that were granted and are still to show.
Value pending_evictions(const Value& budget, const BudgetTally& pods, WallTime now,
                        std::optional<Duration>& requeue_after) {
  Value out;
  for (const api::Member& m : budget["status"]["disruptedPods"].members()) {
    const auto granted = time_of(m.value);
    if (!pods.is_active(m.name) || !granted) continue;
    const Duration left = *granted + kDeletionTimeout - now;
    if (left <= Duration{}) continue;
    out.set(m.name, m.value);
    requeue_after = std::min(requeue_after.value_or(left), left);
  }
  return out;
}

struct Goal {
  std::int64_t expected;
  std::int64_t healthy;
};

Goal goal_of(const Value& spec, std::int64_t pods, std::int64_t scale) {
  const Value& limit = spec["maxUnavailable"];
  if (!limit.is_null()) {
    const std::int64_t down = int_or_percent(limit, scale, true, 0);
    return {scale, std::max<std::int64_t>(0, scale - down)};
  }
  const Value& minimum = spec["minAvailable"];
  if (minimum.is_string()) return {scale, int_or_percent(minimum, scale, true, 0)};
  return {pods, minimum.is_null() ? 1 : minimum.as_int()};
}

}  // namespace

BudgetTally::BudgetTally(Value selector_spec, api::LabelSelector selector,
                         std::vector<ObjectPtr> initial)
    : PodTally(std::move(initial)),
      selector_spec_(std::move(selector_spec)),
      selector_(std::move(selector)) {}

bool BudgetTally::applies_to(const api::Object& budget) const {
  return budget["spec"]["selector"] == selector_spec_;
}

void BudgetTally::set(const std::string& name, const ObjectPtr& pod) {
  if (const auto old = pods_.extract(name)) {
    if (old.mapped().healthy) --healthy_;
    const auto owner = old.mapped().owner;
    if (owner && --(*owner)->second.pods == 0) owners_.erase(*owner);
    unmanaged_.erase(name);
  }
  if (!selects(pod)) return;
  Selected selected{std::nullopt, !pod->deleting(), !pod->deleting() && api::is_ready(pod->root())};
  if (const Value* reference = api::controller_of(pod->root())) {
    std::string key;
    for (const char* field : {"uid", "apiVersion", "kind", "name"}) {
      api::append_json(key, (*reference)[field]);
    }
    selected.owner = owners_.try_emplace(std::move(key)).first;
    Owner& owner = (*selected.owner)->second;
    if (owner.pods++ == 0) owner.reference = *reference;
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

bool needs_scale(const Value& budget) {
  const Value& spec = budget["spec"];
  return !spec["maxUnavailable"].is_null() || spec["minAvailable"].is_string();
}

BudgetPlan plan_budget(const Value& budget, const BudgetTally& pods, std::int64_t scale,
                       WallTime now) {
  BudgetPlan plan;
  Value pending = pending_evictions(budget, pods, now, plan.requeue_after);
  const Goal goal = goal_of(budget["spec"], pods.pods(), scale);
  std::int64_t healthy = pods.healthy();
  for (const api::Member& m : pending.members()) {
    if (pods.is_healthy(m.name)) --healthy;
  }
  const std::int64_t allowed =
      goal.expected <= 0 ? 0 : std::max<std::int64_t>(0, healthy - goal.healthy);
  plan.status = budget["status"];
  if (plan.status.is_null()) plan.status = Value::object();
  plan.status.set("currentHealthy", healthy);
  plan.status.set("desiredHealthy", goal.healthy);
  plan.status.set("expectedPods", goal.expected);
  plan.status.set("disruptionsAllowed", allowed);
  plan.status.set("observedGeneration", budget["metadata"]["generation"].as_int());
  if (pending.empty()) {
    plan.status.erase("disruptedPods");
  } else {
    plan.status.set("disruptedPods", std::move(pending));
  }
  Value condition = make_condition("DisruptionAllowed", allowed > 0 ? "True" : "False",
                                   allowed > 0 ? "SufficientPods" : "InsufficientPods", "", now);
  condition.set("observedGeneration", budget["metadata"]["generation"]);
  const Value& present = api::find_condition(plan.status, "DisruptionAllowed");
  if (present["status"] == condition["status"] && present["reason"] == condition["reason"] &&
      present["observedGeneration"] == condition["observedGeneration"]) {
    return plan;  // the API may have dropped an empty message: not a change
  }
  set_condition(plan.status, std::move(condition));
  return plan;
}

}  // namespace skiff::controllers
