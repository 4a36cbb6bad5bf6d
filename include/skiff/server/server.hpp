// The composition root: creates a server's components, starts them in order and stops them in
// reverse.
#pragma once

#include "skiff/process/options.hpp"

namespace skiff::server {

// Runs until SIGINT or SIGTERM. Returns the exit code; what went wrong is on standard error, in one
// line.
int run_server(process::ServerOptions options);

}  // namespace skiff::server
