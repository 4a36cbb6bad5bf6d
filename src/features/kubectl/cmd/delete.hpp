// Deletion, for delete, replace --force, apply --force and run --rm.
#pragma once

#include "targets.hpp"

namespace skiff::kubectl {

// Deletes as --grace-period and --cascade ask. Returns the UID, for wait_for_deletion().
Task<Result<std::string>> delete_object(Session* session, Target target);

// Deletes all, prints that, and then waits for them as --wait and --timeout ask. Reports its errors
// to the session, and returns for each target whether it had none.
Task<std::vector<bool>> delete_and_wait(Session* session, std::vector<Target> targets);

}  // namespace skiff::kubectl
