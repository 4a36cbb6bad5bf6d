// Errors for files that cannot be used: damaged databases, and the on-disk formats that predate the
// first release. Safe to call from any thread.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::store {

// The database's contents are corrupt, incomplete or not this cluster's. Trying again does not
// help, but replacing the database does.
inline constexpr ErrorReason kDamagedDatabase{"DamagedDatabase"};

// The Code::invalid error for `what`, a path or a description, that has such a format.
Error obsolete_format(const std::string& what);

// Returns that error if the header of the database at `path` has such a format. Other problems,
// including a missing file, are left to open_sqlite_log(). Blocking; writes nothing. The process
// must not have the database open: closing a file releases the process's POSIX locks on it.
Result<void> reject_obsolete_database(const std::string& path);

// The remedy for a server whose copy of a replicated store is unusable.
// It names the files, because the data directory also holds local-path volumes.
inline constexpr char kRejoinAdvice[] =
    "to rejoin a server, stop it, move only raft, server.json, state.db*, node.json and pki out of "
    "its data directory, and start it with --server and --token, without --cluster-init";

}  // namespace skiff::store
