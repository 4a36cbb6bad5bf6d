// The HTTP proxy settings of servers and agents (skiff/lib/http/proxy.hpp).
#pragma once

#include <string>

#include "skiff/program/daemon/node_options.hpp"

namespace skiff::daemon {

// Exempts the cluster's CIDRs and names, and this node's addresses, on the calling thread's loop.
// Servers replicate over direct connections, so the URL that a server joins is exempt too.
void exempt_cluster_from_proxy(const NodeOptions& node, const std::string& joined_server = "");

}  // namespace skiff::daemon
