// Node cleanup: removes the pods, mounts, links, rules and cgroups that remain after skiff stops.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/base/env.hpp"

namespace skiff::agent {

// Makes this process record its changes to the host for the node with this data directory. Logs a
// failure. Blocking.
void begin_host_record(const std::string& data_dir);

// Turns route_localnet off if skiff turned it on. Call whenever the proxy does not keep the rule
// that guards it in place. Logs a failure. Blocking.
void disable_route_localnet();

// Stops all pods of the data directory's node and undoes the node's changes outside that directory.
// The server must be stopped. Appends a sentence to `report` for each change. Continues after
// errors and returns the first; it can then be called again.
Task<Result<void>> clean_up_node(Env env, std::string data_dir, std::vector<std::string>* report);

}  // namespace skiff::agent
