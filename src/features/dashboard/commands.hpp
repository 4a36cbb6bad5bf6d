// The entry point of `skiff open`.
#pragma once

#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::dashboard {

Result<int> open_main(cmdutil::CommandLine& line);

}  // namespace skiff::dashboard
