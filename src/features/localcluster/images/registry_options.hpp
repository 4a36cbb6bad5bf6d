// How the host reaches registries when it pulls for a node of a local cluster.
#pragma once

#include <string>

#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/node/runtime/images.hpp"

namespace skiff::localcluster {

// The mirrors, credentials and certificates of node `number`, with the host's paths. Blocks.
Result<runtime::ImageOptions> registry_options(const LocalClusterSettings& settings, int number);

// Maps the cluster's names for the host to localhost, and the registry ports of the clusters that
// it is a copy of to its own. `registry` is "HOST[:PORT]". Pure.
std::string registry_on_host(const LocalClusterSettings& settings, const std::string& registry);

}  // namespace skiff::localcluster
