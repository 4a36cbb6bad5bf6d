// Suspends a local cluster, so that its files are those that a power cut would leave at one moment.
#pragma once

#include <functional>

#include "skiff/program/cmdutil/local_cluster.hpp"

namespace skiff::localcluster {

// Runs `work` while all nodes and pods are suspended. They continue afterwards, even if this
// process is killed; those that were paused before stay paused. Requires the ClusterLock and a
// single-threaded caller. Blocks.
Result<void> while_frozen(const cmdutil::LocalCluster& cluster,
                          const std::function<Result<void>()>& work);

}  // namespace skiff::localcluster
