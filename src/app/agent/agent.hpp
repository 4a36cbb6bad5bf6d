// `skiff agent`: a further node of a cluster whose servers are elsewhere. The same kubelet, network
// and proxy as in a server, over HTTPS.
#pragma once

#include "options/options.hpp"

namespace skiff::app {

// Until a signal ends it; the exit code.
int run_agent(ServerOptions options);

}  // namespace skiff::app
