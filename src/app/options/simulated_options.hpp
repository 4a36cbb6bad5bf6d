// Command-line options for simulated nodes.
#pragma once

#include "options/options.hpp"
#include "skiff/simulated/nodes.hpp"

namespace skiff::app {

// Reads the file of --sim-pods. Errors are one line for the user. Blocking.
Result<simulated::Options> load_simulated_options(const ServerOptions& options);

}  // namespace skiff::app
