#pragma once

#include "skiff/agent/probes.hpp"
#include "skiff/base/env.hpp"

namespace skiff::agent {

// Runs the probes in this process, and so from its network namespace.
Task<std::vector<ProbeResult>> send_probes(Env env, ProbeRequest request);

}  // namespace skiff::agent
