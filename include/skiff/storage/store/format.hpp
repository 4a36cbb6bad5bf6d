// Errors for databases that cannot be used.
#pragma once

#include "skiff/lib/base/result.hpp"

namespace skiff::store {

// The database's contents are corrupt, incomplete or not this cluster's. Trying again does not
// help, but replacing the database does.
inline constexpr ErrorReason kDamagedDatabase{"DamagedDatabase"};

// The remedy for a server whose copy of a replicated store is unusable.
// It names the files, because the data directory also holds local-path volumes.
inline constexpr char kRejoinAdvice[] =
    "to rejoin a server, stop it, move only raft, server.json, state.db*, node.json and pki out of "
    "its data directory, and start it with --server and --token, without --cluster-init";

}  // namespace skiff::store
