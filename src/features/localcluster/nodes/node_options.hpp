// What a server or an agent does differently as a node of a local cluster. These functions run in
// the node's process. They recognize it by the labels that write_node_config() has given it, and
// leave the options of any other node unchanged.
#pragma once

#include "skiff/program/server/options.hpp"

namespace skiff::localcluster {

void set_node_options(agent::WorkerOptions& options);
void set_server_options(server::ServerOptions& options);

}  // namespace skiff::localcluster
