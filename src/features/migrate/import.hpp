// Writes a plan to a new data directory.
#pragma once

#include "plan.hpp"
#include "skiff/base/env.hpp"

namespace skiff::migrate {

// Fails if the data directory has been used.
Result<void> check_destination(const Request& request);

// The drop-in file for the settings. An import replaces it.
std::string settings_path(const Request& request);

// Prepares everything in a staging directory first, so that a failure leaves nothing behind. If the
// machine fails during the final renames, a server refuses to start without the database. Blocks
// the event loop.
Task<Result<void>> import_plan(Env env, Request request, K3sDirectory k3s, Plan plan);

}  // namespace skiff::migrate
