// The entry points of the feature's commands.
#pragma once

#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::diagnostics {

Result<int> check_main(cmdutil::CommandLine& line);
Result<int> check_network_main(cmdutil::CommandLine& line);
Result<int> status_main(cmdutil::CommandLine& line);
Result<int> support_main(cmdutil::CommandLine& line);
Result<int> why_main(cmdutil::CommandLine& line);

}  // namespace skiff::diagnostics
