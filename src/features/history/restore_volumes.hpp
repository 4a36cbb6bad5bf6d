// The part of `skiff undo` that gives a recreated PersistentVolumeClaim (PVC) its data back.
#pragma once

#include "commands.hpp"
#include "restore.hpp"

namespace skiff::history {

// If `step` recreates a PVC that was bound, changes its document to use the former volume or that
// volume's retained data. Writes nothing. Returns "", or why the data cannot be restored.
Task<Result<std::string>> plan_volume(Session* session, RestoreStep* step);

// Whether plan_volume() has found the data for `step`.
bool restores_data(const RestoreStep& step);

// Makes the released PersistentVolume that the planned PVC names available to it. Call before the
// PVC is created. Does nothing for other steps.
Task<Result<void>> rebind_volume(Session* session, const RestoreStep* step, bool dry_run);

}  // namespace skiff::history
