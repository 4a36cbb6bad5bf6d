// How `skiff undo` sends the writes of its plan.
#pragma once

#include "commands.hpp"
#include "restore.hpp"

namespace skiff::history {

client::Ref ref_of_step(const Session& session, const RestoreStep& step);

// `revision` is the one that is being restored; see undo_manager(). With 0, a dry run needs the
// object's namespace and ServiceAccount to exist. Returns the server's response, or null if
// somebody else has already created the object.
Task<Result<api::Value>> apply_step(Session* session, const RestoreStep* step, bool dry_run,
                                    std::int64_t revision);

}  // namespace skiff::history
