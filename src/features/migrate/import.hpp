// Writes a plan to a new data directory, or reports what skiff would do with the imported cluster.
#pragma once

#include "plan.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::migrate {

// Fails if the data directory has been used, other than by an import that was interrupted.
Result<void> check_destination(const Request& request);

// The drop-in file for the settings. An import replaces it.
std::string settings_path(const Request& request);

// A failure leaves nothing behind. If the process is killed, no server or agent starts in the data
// directory until the import has been repeated. Blocks the event loop.
Task<Result<void>> import_plan(Env env, Request request, K3sDirectory k3s, Plan plan);

// Runs the control plane on a copy of the plan's objects in memory (server/preview.hpp). Turns
// logging off. Blocks, and must not be called on an event loop.
Result<std::vector<Plan::Section>> preview_writes(const K3sDirectory& k3s, const Plan& plan);

}  // namespace skiff::migrate
