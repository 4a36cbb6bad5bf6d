// How `skiff undo` finds the revision to restore (docs/decisions/0054-access-to-history.md).
#pragma once

#include "history_reads.hpp"

namespace skiff::history {

// Returns the oldest of the `steps` changes that an undo of `named` reverts, which is never a
// creation. Changes that an earlier undo has reverted do not count, nor does that undo. Fails with
// bad_request if `history` has fewer.
Result<Change> change_to_revert(const NamedResource& named, const History& history,
                                std::int64_t steps);

// What has last happened to a namespace. A revision is 0 if it does not apply, or is not retained.
struct NamespaceFate {
  std::int64_t before_deletion = 0;  // it is deleted: the last revision before that began
  std::int64_t recreated = 0;        // an undo has recreated it at this revision,
  std::int64_t restored = 0;         // to restore this one
};
// Of the session's namespace. An undo that was rolled back does not count.
Task<Result<NamespaceFate>> namespace_fate(Session* session);

struct RevisionAtTime {
  std::int64_t revision = 0;
  bool may_be_later = false;  // the changes around that time may have been compacted
};
// Returns a revision at which `named`, or without a resource the session's namespace, was as at
// `time`. Fails with bad_request if it did not exist yet, or if the history has no times.
Task<Result<RevisionAtTime>> revision_at_time(Session* session, NamedResource named, WallTime time);

}  // namespace skiff::history
