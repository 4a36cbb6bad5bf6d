// The entry point of skiff, and of programs that are built with the SDK.
#pragma once

#include <span>

#include "skiff/program/feature/feature.hpp"

namespace skiff::commands {

// Runs the command that the arguments select, from the built-in ones and those of `features`, and
// returns the exit code. Call it first in main(): a node runs the same executable for its helper
// processes, such as the pods' shims.
int run_main(int argc, char** argv, std::span<const FeatureFactory> features);

}  // namespace skiff::commands
