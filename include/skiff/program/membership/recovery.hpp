// Detects that a server has lost its state, and says how to recover it. Both functions block.
#pragma once

#include "skiff/program/daemon/node_options.hpp"

namespace skiff::membership {

// Fails if a server has used the data directory and its Raft log, its cluster keys or, without
// Raft, its database are gone. Starting would silently create a new cluster or split the existing
// one.
Result<void> check_state_is_present(const daemon::NodeOptions& node);

// Appends to `error` how to recover the server's state.
Error with_recovery_advice(Error error, const daemon::NodeOptions& node);

}  // namespace skiff::membership
