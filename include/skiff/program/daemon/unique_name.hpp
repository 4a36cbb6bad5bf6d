// Machines that are flashed from one disk image share a host name. `skiff generalize` therefore
// asks their first start for a node name with a random suffix. All functions block.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::daemon {

Result<void> request_unique_name(const std::string& data_dir);
// Returns `name`, which is a valid node name, with a new suffix if that was requested.
std::string with_requested_suffix(const std::string& data_dir, const std::string& name);
// Ends the request, and makes later starts use `node_name`. Call before the node issues
// certificates or joins a cluster.
Result<void> keep_unique_name(const std::string& data_dir, const std::string& node_name);

}  // namespace skiff::daemon
