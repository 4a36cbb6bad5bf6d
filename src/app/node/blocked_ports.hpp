// Checks that the host firewall lets other nodes reach the API server, the kubelet and WireGuard.
#pragma once

#include <memory>

#include "node/problems.hpp"
#include "options/options.hpp"

namespace skiff::app {

// Checks for a machine on this host's network, before any node is known. Blocks.
sys::Finding check_node_ports(const ServerOptions& options);

// Keeps `out` up to date for the other nodes in `nodes`. A single node may keep its ports closed.
// Runs until cancelled.
Task<void> watch_blocked_ports(Env env, const ServerOptions* options, const client::Informer* nodes,
                               std::shared_ptr<NodeProblems::Problem> out);

}  // namespace skiff::app
