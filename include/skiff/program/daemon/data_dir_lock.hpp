// Creates the data directory, and excludes other skiff processes from it.
#pragma once

#include <string>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::daemon {

// Creates the data directory if needed, readable only by its owner. Errors are one user-facing
// line.
Result<void> make_data_dir(const std::string& path);

// Fails with formats::kNewerFormat if a newer skiff has written one of the records in the data
// directory, which this one would misread or overwrite. Blocks.
Result<void> check_data_dir_formats(const std::string& data_dir);

// Locks the data directory until the result is closed. Waits up to two seconds for the lock: if
// skiff is killed while spawning a child, the child holds its sockets and locks until exec. Call
// before opening sockets or other locks. Fails with conflict if another skiff holds the lock, with
// not_found if there is no such directory, and like check_data_dir_formats().
Task<Result<UniqueFd>> lock_data_dir(Clock* clock, std::string data_dir);

}  // namespace skiff::daemon
