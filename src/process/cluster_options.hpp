// Validation of the flags for high availability.
#pragma once

#include "skiff/process/options.hpp"

namespace skiff::process {

// Also sets `options.raft_election_interval`. Fails with one line for the user.
Result<void> check_cluster(ServerOptions& options);

}  // namespace skiff::process
