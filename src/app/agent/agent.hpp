// `skiff agent`: a worker node without a control plane. It runs the same kubelet, network and proxy
// as a server, and reaches the API over HTTPS.
#pragma once

#include "options/options.hpp"

namespace skiff::app {

// Runs until a termination signal. Returns the exit code.
int run_agent(ServerOptions options);

}  // namespace skiff::app
