// The HTTP proxy settings of servers and agents (skiff/lib/http/proxy.hpp).
#pragma once

#include <string>
#include <vector>

#include "skiff/program/daemon/node_options.hpp"

namespace skiff::daemon {

// Exempts the cluster's CIDRs and names, and this node's addresses, on the calling thread's loop.
// Servers replicate over direct connections, so the URL that a server joins is exempt too.
void exempt_cluster_from_proxy(const NodeOptions& node, const std::string& joined_server = "");

// Saves this process's proxy and CA variables in `path`, with mode 0600, for a service that does
// not inherit them. Keeps the file if no proxy variable is set. Both systemd and sh can read it.
Result<void> save_proxy_environment(const std::string& path);

// Returns the saved variables as "NAME=VALUE" for the nodes of a local cluster. They reach the
// NO_PROXY entries in `direct` without a proxy, the host's loopback interface at `loopback_host`,
// and the host's files below `host_root`.
std::vector<std::string> local_proxy_environment(const std::string& path, const std::string& direct,
                                                 const std::string& loopback_host,
                                                 const std::string& host_root);

}  // namespace skiff::daemon
