// People may add other clusters to DATA_DIR/kubeconfig, and select one. A command that was given
// the data directory must still reach the node's own cluster.
#pragma once

#include <string>

namespace skiff::cmdutil {

// The context of the cluster that skiff has written to the node's kubeconfig. It is "", which means
// the current context, if that is one, or if the file has none. Blocks.
std::string own_context(const std::string& kubeconfig);

}  // namespace skiff::cmdutil
