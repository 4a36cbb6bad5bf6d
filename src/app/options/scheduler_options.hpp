// Loads the scheduler configuration given on the command line.
#pragma once

#include <string>

#include "skiff/scheduler/scheduler.hpp"

namespace skiff::app {

// Reads a KubeSchedulerConfiguration; "" is the default one. Errors are one line for the user.
// Blocking (files).
Result<scheduler::Options> load_scheduler_options(const std::string& file);

}  // namespace skiff::app
