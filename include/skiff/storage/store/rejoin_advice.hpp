// The remedy for a server whose copy of a replicated store is unusable.
#pragma once

namespace skiff::store {

// It names the files, because the data directory also holds local-path volumes.
inline constexpr char kRejoinAdvice[] =
    "to rejoin a server, stop it, move only raft, server.json, state.db*, node.json and pki out of "
    "its data directory, and start it with --server and --token, without --cluster-init";

}  // namespace skiff::store
