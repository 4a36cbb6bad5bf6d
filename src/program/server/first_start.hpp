// Checks that run before a new server writes to its data directory. Once that holds a node, other
// commands act on it.
#pragma once

#include "skiff/lib/linux/ranges.hpp"
#include "skiff/program/daemon/options.hpp"

namespace skiff::server {

// Fails with conflict if the data directory holds no node yet and the API server's port is in use.
// Leaves other errors to the real listener.
Result<void> check_port_of_new_server(const daemon::ServerOptions& options);
// Fails with bad_request if a range of --cluster-cidr is too large or too small for a pod network.
Result<void> check_cluster_range(const netlink::Ranges& cluster);

}  // namespace skiff::server
