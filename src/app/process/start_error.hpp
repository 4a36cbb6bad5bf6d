// Keeps the cause of a failed start for `skiff status`, which then has no server to ask. The file
// is beside the runtime state, so it needs no disk space and ends with the boot. All functions
// block.
#pragma once

#include <string>

#include "skiff/base/result.hpp"

namespace skiff::app {

// Prints and saves the error, or removes a saved one if the start succeeded.
void report_start(const std::string& data_dir, const Result<void>& outcome);

// Returns "" if no start has failed since the last successful one.
std::string last_start_error(const std::string& data_dir);

}  // namespace skiff::app
