// The program `kind`. As in kind, standard output has only what scripts read, and any failure gives
// the exit code 1.
#pragma once

#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::kind {

Result<int> kind_main(cmdutil::CommandLine& line);

}  // namespace skiff::kind
