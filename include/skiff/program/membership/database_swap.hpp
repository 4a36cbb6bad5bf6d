// Puts a new database in the place of the damaged one of a single server or of the only Raft
// member, so that a power cut at any moment leaves either all old files or the new state.
//
// The functions block. The data directory must be locked, and its store closed.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::membership {

// `staged` is a closed database on the same file system. The old files, and a member's Raft log,
// move to the directory that daemon::make_damaged_directory() returns.
Result<void> swap_database(const std::string& data_dir, const std::string& staged);

// Completes or abandons an interrupted swap_database(). Call it before the database is looked at.
Result<void> finish_database_swap(const std::string& data_dir);

}  // namespace skiff::membership
