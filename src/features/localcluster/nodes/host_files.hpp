// Which of the host's files the nodes of a local cluster get: what any node needs, and what the
// user has named. All functions block, and run on the host.
#pragma once

#include <string>
#include <vector>

#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/node/kubelet/shared_paths.hpp"

namespace skiff::localcluster {

// The mounts of node `number` in mount order, with sources resolved.
Result<std::vector<NodeMount>> plan_mounts(const LocalCluster& cluster,
                                           const LocalClusterSettings& settings,
                                           std::int64_t number);

// Whether every node gets this path of the host.
bool is_system_path(const std::string& path);

// What the node's kubelet has to know about them.
Result<kubelet::SharedPaths> shared_paths_of(const LocalCluster& cluster,
                                             const LocalClusterSettings& settings,
                                             std::int64_t number);

// Creates the missing directories and log files that the server flags name for output, so that
// each can be mounted alone.
Result<void> create_flag_outputs(const LocalClusterSettings& settings);

// Adds the home directory and kHostRoot to the withheld paths.
void withhold_home(LocalClusterSettings& settings);

// Adds to the withheld paths of `after` what only `before` shares.
void withhold_unshared(const LocalClusterSettings& before, LocalClusterSettings& after);

// Whether nodes that share the home directory have it at or above `path`.
bool is_in_home(const LocalClusterSettings& settings, const std::string& path);

}  // namespace skiff::localcluster
