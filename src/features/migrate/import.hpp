// Writes a plan to a new data directory.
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

}  // namespace skiff::migrate
