// Validation of the flags for high availability.
#pragma once

#include "skiff/program/daemon/options.hpp"

namespace skiff::daemon {

// Validates the flags and sets `options.raft_election_duration`. Fails with one line for the user.
Result<void> complete_cluster_options(ServerOptions& options);

}  // namespace skiff::daemon
