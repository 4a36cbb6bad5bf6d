// Invariants of a converged cluster: nothing is stuck terminating, nothing is orphaned, and every
// owner has exactly its desired dependents.
#pragma once

#include <string>
#include <vector>

#include "skiff/app/cluster.hpp"

namespace skiff::sim {

// What does not hold, a line each.
std::vector<std::string> evaluate(app::Cluster& cluster);

}  // namespace skiff::sim
