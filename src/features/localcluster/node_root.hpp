// The root file system of a local cluster's node. It is a directory of the cluster, so that
// /var/log and hostPath volumes are private to the node and are deleted with it. The host's system
// directories (read-only), the user's home, the cluster's directory and --mounts are mounted into
// it, and the host's file system is at /host; see cmdutil::HomeSharing.
#pragma once

#include <string>

#include "skiff/program/cmdutil/local_cluster.hpp"

namespace skiff::localcluster {

// Makes the directory of `node` the root of the caller's mount namespace, which must be its own.
Result<void> enter_node_root(const cmdutil::LocalCluster& cluster, const std::string& node);

}  // namespace skiff::localcluster
