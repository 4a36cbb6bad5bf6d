// How `skiff undo` sends the writes of its plan.
#pragma once

#include "commands.hpp"
#include "restore.hpp"

namespace skiff::history {

// With `trial`, the revision that is restored, this is a dry run that does not need the namespace.
Task<Result<void>> perform(Session* session, const RestoreStep* step, std::int64_t trial = 0);

}  // namespace skiff::history
