// How `skiff undo` finds the revision to restore (docs/decisions/0054-access-to-history.md).
#pragma once

#include "history_reads.hpp"

namespace skiff::history {

// Returns the oldest of the `steps` changes that an undo of `named` reverts, which is never a
// creation. Changes that an earlier undo has reverted do not count, nor does that undo. Fails with
// bad_request if `history` has fewer.
Result<Change> change_to_revert(const NamedResource& named, const History& history,
                                std::int64_t steps);

// Returns the last revision before the deletion of the session's namespace began, or 0 if the
// namespace exists or its deletion is not in the history.
Task<Result<std::int64_t>> revision_before_deletion(Session* session);

struct RevisionAtTime {
  std::int64_t revision = 0;
  bool may_be_later = false;  // the changes around that time may have been compacted
};
// Returns a revision at which `named`, or without a resource the session's namespace, was as at
// `time`. Fails with bad_request if it did not exist yet, or if the history has no times.
Task<Result<RevisionAtTime>> revision_at_time(Session* session, NamedResource named, WallTime time);

}  // namespace skiff::history
