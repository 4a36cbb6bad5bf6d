// Which of the host's files the nodes of a local cluster get: what any node needs, and what the
// user has named. All functions block, and run on the host.
#pragma once

#include <string>
#include <vector>

#include "skiff/node/kubelet/shared_paths.hpp"
#include "skiff/program/cmdutil/local_cluster.hpp"

namespace skiff::localcluster {

// The mounts of node `number` in mount order, with sources resolved.
Result<std::vector<cmdutil::NodeMount>> plan_mounts(const cmdutil::LocalCluster& cluster,
                                                    const cmdutil::LocalClusterSettings& settings,
                                                    std::int64_t number);

// What the node's kubelet has to know about them.
Result<kubelet::SharedPaths> shared_paths_of(const cmdutil::LocalCluster& cluster,
                                             const cmdutil::LocalClusterSettings& settings,
                                             std::int64_t number);

// Creates the missing directories and log files that the server flags name for output, so that
// each can be mounted alone.
Result<void> create_flag_outputs(const cmdutil::LocalClusterSettings& settings);

// Adds the home directory and cmdutil::kHostRoot to the withheld paths.
void withhold_home(cmdutil::LocalClusterSettings& settings);

// Adds to the withheld paths of `after` what only `before` shares.
void withhold_unshared(const cmdutil::LocalClusterSettings& before,
                       cmdutil::LocalClusterSettings& after);

// Whether nodes that share the home directory have it at or above `path`.
bool is_in_home(const cmdutil::LocalClusterSettings& settings, const std::string& path);

}  // namespace skiff::localcluster
