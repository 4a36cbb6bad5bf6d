// `skiff agent`: a worker node without a control plane. It runs the same kubelet, network and proxy
// as a server, and reaches the API over HTTPS.
#pragma once

#include "skiff/program/agent/options.hpp"

namespace skiff::agent {

// Runs until a termination signal. Returns the exit code.
int run_agent(AgentOptions options);

}  // namespace skiff::agent
