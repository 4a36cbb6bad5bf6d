// Turns the server flags of `skiff up` into the configuration of each node.
#pragma once

#include <string>
#include <vector>

#include "skiff/program/cmdutil/local_cluster.hpp"

namespace skiff::localcluster {

// Returns `stored` with the flags of `args` added or replaced, each as "--NAME=VALUE". Expands
// --config and makes paths absolute, so that the result does not depend on the working directory.
// Fails with bad_request if a flag is unknown or cannot be set in a local cluster.
Result<std::vector<std::string>> merge_server_flags(const std::vector<std::string>& stored,
                                                    const std::vector<std::string>& args);

// Checks the values of a complete list of flags.
Result<void> check_server_flags(const std::vector<std::string>& flags);

// The host paths that the flags name.
Result<std::vector<std::string>> paths_in_server_flags(const std::vector<std::string>& flags);

// Prepares the data directory of node `number`, and returns the path of its --config file. Agents
// get the server flags that they also have. `login_token` is that of RegistryLogins.
Result<std::string> write_node_config(const cmdutil::LocalCluster& cluster,
                                      const cmdutil::LocalClusterSettings& settings, int number,
                                      const std::string& login_token);

}  // namespace skiff::localcluster
