// How `skiff undo` sends the writes of its plan.
#pragma once

#include "commands.hpp"
#include "restore.hpp"

namespace skiff::history {

// With a `dry_run_revision`, the revision that is being restored, a dry run does not need the
// object's namespace or ServiceAccount to exist.
Task<Result<void>> apply_step(Session* session, const RestoreStep* step, bool dry_run,
                              std::int64_t dry_run_revision = 0);

}  // namespace skiff::history
