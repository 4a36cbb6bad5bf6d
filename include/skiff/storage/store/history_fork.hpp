// A store's history forks when it continues from an earlier state: after a restore, a cluster reset
// or a rollback. Clients may have seen revisions of the lost branch, so these are never used again,
// and reads and watches at them fail with Code::expired. See docs/internals/store.md.
#pragma once

#include <string_view>

#include "skiff/storage/store/log.hpp"

namespace skiff::store {

// Returns a revision above all that any branch has issued by `now`, also branches from earlier
// forks of the same state. `known` is the highest revision that the caller knows of.
Revision revision_after_fork(Revision known, WallTime now);

// Returns the record that forks an existing log at revision_after_fork(). Store::open() compacts
// the history before it.
Record make_fork_record(Revision known, WallTime now);
inline constexpr std::string_view kForkRecords = "/skiff/forks/";

// If a file with this suffix exists beside a SQLite database, the next replay appends a fork record
// and deletes the file. For code that puts back an older copy of the database without opening it.
inline constexpr const char* kForkMarkerSuffix = "-forked";

}  // namespace skiff::store
