// Node cleanup: removes the pods, mounts, links, rules and cgroups that remain after skiff stops.
#pragma once

#include <string>

#include "skiff/base/env.hpp"

namespace skiff::app {

// Where the runtime of the server with this data directory keeps its sockets.
std::string runtime_state_dir(const std::string& data_dir);

// Stops all pods of the data directory's node and removes their and the node's state outside it.
// The server must be stopped. Continues after errors and returns the first.
Task<Result<void>> clean_up_node(Env env, std::string data_dir);

// Deletes the IPv4 and IPv6 nftables tables of this name, if they exist. Blocking.
Result<void> remove_ip_tables(const std::string& name);

// Unmounts everything below `directory`, but not the directory itself. Fails if a mount remains:
// removing the directory would then delete the files of a volume. Blocks.
Result<void> unmount_below(const std::string& directory);

}  // namespace skiff::app
