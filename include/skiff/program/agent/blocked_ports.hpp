// Checks that the host firewall lets other nodes reach the API server, the kubelet and WireGuard.
#pragma once

#include <memory>

#include "skiff/program/agent/problems.hpp"
#include "skiff/program/daemon/options.hpp"

namespace skiff::agent {

// Checks for a machine on this host's network, before any node is known. Blocks.
sys::Finding check_blocked_ports(const daemon::ServerOptions& options);

// Keeps `out` up to date for the other nodes in `nodes`. A single node may keep its ports closed.
// Runs until cancelled.
Task<void> watch_blocked_ports(Env env, const daemon::ServerOptions* options,
                               client::TypedInformer<api::corev1::Node> nodes,
                               std::shared_ptr<NodeProblems::Problem> out);

}  // namespace skiff::agent
