// Carries out the plan of an undo: all of it, or nothing.
#pragma once

#include "skiff/features/history/undo.hpp"
#include "undo_plan.hpp"

namespace skiff::history {

// If a write fails, reverts the earlier ones, and fails with a message that names what remains of
// them. With `options.partial`, reports the failure and continues instead.
Task<Result<UndoReport>> apply_plan(Session* session, const UndoPlan* plan, UndoOptions options);

}  // namespace skiff::history
