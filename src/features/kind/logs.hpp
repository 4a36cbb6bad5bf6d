// `kind export logs`.
#pragma once

#include "skiff/features/localcluster/local_cluster.hpp"

namespace skiff::kind {

// Writes the cluster's log to DIRECTORY/skiff.log, and each node's /var/log to DIRECTORY/NODE.
// Replaces files of those names. Follows no symbolic link of a node. Blocks.
Result<void> export_logs(const localcluster::LocalCluster& cluster, const std::string& directory);

}  // namespace skiff::kind
