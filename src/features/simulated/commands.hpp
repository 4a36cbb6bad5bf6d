// The entry point of `skiff sim`.
#pragma once

#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::simulated {

// `skiff sim FILE`: a cluster in virtual time.
Result<int> sim_main(cmdutil::CommandLine& line);

}  // namespace skiff::simulated
