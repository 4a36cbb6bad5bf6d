// The flags for addresses, the pod network and the Service proxy.
#pragma once

#include "skiff/program/cmdutil/flags.hpp"
#include "skiff/program/daemon/options.hpp"

namespace skiff::daemon {

void add_cluster_network_flags(cmdutil::Flags& flags, ServerOptions& options);  // of servers
void add_node_network_flags(cmdutil::Flags& flags, ServerOptions& options);     // of agents too

// Validates those flags and the node's addresses, and fills in the defaults that depend on these.
Result<void> complete_network_options(ServerOptions& options);

}  // namespace skiff::daemon
