// The composition root: creates a server's components, starts them in order and stops them in
// reverse.
#pragma once

#include "skiff/program/server/options.hpp"

namespace skiff::server {

// Runs until SIGINT or SIGTERM. Returns the exit code, and prints any error on one line.
int run_server(ServerOptions options);

}  // namespace skiff::server
