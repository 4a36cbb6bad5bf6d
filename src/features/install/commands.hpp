// The entry points of the feature's commands.
#pragma once

#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::install {

Result<int> install_main(cmdutil::CommandLine& line);
Result<int> uninstall_main(cmdutil::CommandLine& line);

}  // namespace skiff::install
