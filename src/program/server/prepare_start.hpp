// What a server decides and checks before it writes to its data directory. Once that holds a node,
// other commands act on it. Errors are one line for the user.
#pragma once

#include "skiff/program/agent/worker.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::server {

struct HostChoices {
  agent::WorkerAddresses addresses;
  bool ipv6_only = false;  // see agent::choose_ip_family()
};

// Loads the files of `options`, and fills in what the flags leave to this machine. The options must
// neither change nor move afterwards. Blocks.
Result<HostChoices> prepare_start(ServerOptions& options);

}  // namespace skiff::server
