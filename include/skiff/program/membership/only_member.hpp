// Guards what only a Raft cluster's only member may do: begin a new log.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::membership {

// Like is_only_member(), but false from now on if the Raft log or the database shows that a server
// has joined since that was recorded. Release 0.1.0 adds servers without updating the record, and a
// backup may bring back an old one.
//
// Reads both whole, and blocks. The data directory must be locked, and its store closed.
Result<bool> confirm_only_member(const std::string& data_dir);

}  // namespace skiff::membership
