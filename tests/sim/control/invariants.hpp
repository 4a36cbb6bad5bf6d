// Invariants of a converged cluster: nothing is stuck terminating, nothing is orphaned, and every
// owner has exactly its desired dependents.
#pragma once

#include <string>
#include <vector>

#include "cluster.hpp"

namespace skiff::sim {

// Returns one line for each violation.
std::vector<std::string> check_convergence(SimCluster& cluster);

}  // namespace skiff::sim
