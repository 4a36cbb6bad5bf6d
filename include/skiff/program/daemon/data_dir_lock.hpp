// Creates the data directory, and excludes other skiff processes from it.
#pragma once

#include <string>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::daemon {

// Creates the data directory if needed, readable only by its owner. Errors are one user-facing
// line.
Result<void> make_data_dir(const std::string& path);

// Locks the data directory until the result is closed. Waits up to two seconds for the lock: if
// skiff is killed while spawning a child, the child holds its sockets and locks until exec. Call
// before opening sockets or other locks. Fails with conflict if another skiff holds the lock, and
// with not_found if there is no such directory.
Task<Result<UniqueFd>> lock_data_dir(Clock* clock, std::string data_dir);

}  // namespace skiff::daemon
