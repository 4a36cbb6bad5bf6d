#pragma once

#include "skiff/lib/base/env.hpp"
#include "skiff/program/agent/probes.hpp"

namespace skiff::agent {

// Runs the probes in this process, and so from its network namespace.
Task<std::vector<ProbeResult>> send_probes(Env env, ProbeRequest request);

}  // namespace skiff::agent
