// Lets the commands of the core and of other features select local clusters. All functions block.
#pragma once

#include <set>
#include <string>

#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/program/cmdutil/cluster_selector.hpp"

namespace skiff::localcluster {

const cmdutil::ClusterManager& local_cluster_manager();

// For the feature's own commands: fails instead of selecting anything but a local cluster.
Result<LocalCluster> select_local(const cmdutil::ClusterSelector& selector);

// The IDs or digests of the images that pods restart with, also on stopped nodes.
std::set<std::string> images_of_pods(const LocalCluster& cluster);

}  // namespace skiff::localcluster
