// Reverts the writes of an undo that has failed.
#pragma once

#include "commands.hpp"
#include "restore.hpp"

namespace skiff::history {

// On a namespace that an undo has recreated and deleted again: the revision that it was restoring.
inline constexpr const char* kRolledBackAnnotation = "skiff.io/undo-rolled-back";

struct UndoWrite {
  RestoreStep step;
  api::Value result;  // the server's response
};

// Reverts `writes`, which were made in that order to restore `revision`. It deletes no claim that
// has got its data back, and nothing that has become the owner of an older object. Returns whole
// lines about what is not as it was before.
Task<std::string> roll_back(Session* session, std::vector<UndoWrite> writes, std::int64_t revision);

}  // namespace skiff::history
