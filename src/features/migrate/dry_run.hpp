// Reports what skiff would do with an imported cluster.
#pragma once

#include "plan.hpp"

namespace skiff::migrate {

// Runs the control plane on a copy of the plan's objects in memory (server/preview.hpp). Turns
// logging off. Blocks, and must not be called on an event loop.
Result<std::vector<Plan::Section>> preview_writes(const K3sDirectory& k3s, const Plan& plan);

}  // namespace skiff::migrate
