// The pure part of the PodDisruptionBudget (PDB) controller.
#pragma once

#include <optional>
#include <span>

#include "objects.hpp"

namespace skiff::controllers {

// Returns true if the PDB depends on the desired replicas of its pods' owners.
bool needs_scale(const Value& budget);

struct BudgetPlan {
  Value status;
  std::optional<Duration> requeue_after;  // when an eviction that never happened is forgotten
};

// `pods`: all that the budget selects. `scale`: how many pods their owners want together.
BudgetPlan plan_budget(const Value& budget, std::span<const ObjectPtr> pods, std::int64_t scale,
                       WallTime now);

}  // namespace skiff::controllers
