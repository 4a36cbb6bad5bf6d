// Loads the scheduler configuration given on the command line.
#pragma once

#include <string>

#include "skiff/controlplane/scheduler/scheduler.hpp"
#include "skiff/program/feature/feature.hpp"

namespace skiff::daemon {

// Reads a KubeSchedulerConfiguration; "" is the default one. It can enable the plugins of
// `features`. Errors are one line for the user. Blocks.
Result<scheduler::Options> load_scheduler_options(const std::string& file,
                                                  const Features& features = make_features());

}  // namespace skiff::daemon
