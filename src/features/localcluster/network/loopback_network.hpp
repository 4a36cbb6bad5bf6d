// Lets the pods of a rootless local cluster use the loopback addresses that its API and those of
// its peers show (skiff/api/wellknown/local_addresses.hpp), whichever network attaches them.
#pragma once

#include <memory>

#include "skiff/lib/base/env.hpp"
#include "skiff/node/network/pod_network.hpp"

namespace skiff::localcluster {

// `network` outlives the result.
std::unique_ptr<network::PodNetwork> make_loopback_network(Env env, network::PodNetwork& network);

}  // namespace skiff::localcluster
