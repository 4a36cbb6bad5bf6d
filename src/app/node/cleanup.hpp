// Node cleanup: removes the pods, mounts, links, rules and cgroups that remain after skiff stops.
#pragma once

#include <string>

#include "skiff/base/env.hpp"

namespace skiff::app {

// Where the runtime of the server with this data directory keeps its sockets.
std::string runtime_state_dir(const std::string& data_dir);

// Ends all pods of the data directory's node and removes what they and the node had outside of it.
// No server may run on it. The first thing that could not be removed is the error; the rest is.
Task<Result<void>> remove_node_traces(Env env, std::string data_dir);

}  // namespace skiff::app
