// Checks and applies NodeSettings, which only one node has. All functions block.
#pragma once

#include <string>
#include <vector>

#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/base/random.hpp"

namespace skiff::localcluster {

// Gives `settings` the node settings and conventions of `requested`, if that has any. The cluster
// has `existing_nodes` so far. Fails with bad_request if one of those would get another name, or if
// the number of servers would change.
Result<void> update_node_settings(LocalClusterSettings& settings,
                                  const LocalClusterSettings& requested,
                                  std::int64_t existing_nodes);

// Whether a running cluster cannot change its node settings and conventions from `a` to `b`.
bool node_settings_need_restart(const LocalClusterSettings& a, const LocalClusterSettings& b);

// Fails unless all mapped host ports can be opened at once.
Result<void> check_port_mappings(const LocalClusterSettings& settings);

Result<void> create_mount_sources(const LocalClusterSettings& settings);

// Adds the flags of node `number` to `config`, the content of its --config file, and writes the
// files that they name.
Result<void> add_node_settings(api::Value& config, const LocalCluster& cluster,
                               const LocalClusterSettings& settings, int number);

// The arguments with which server `number` listens and finds the other servers. Creates their token
// if necessary.
Result<std::vector<std::string>> server_arguments(const LocalCluster& cluster,
                                                  const LocalClusterSettings& settings, int number,
                                                  Random& random);

}  // namespace skiff::localcluster
