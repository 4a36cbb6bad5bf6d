// The program `kind`. As in kind, standard output has only what scripts read, and any failure gives
// the exit code 1.
#pragma once

#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::kind {

inline constexpr const char* kKindProgram = "kind";

Result<int> kind_main(cmdutil::CommandLine& line);
// `skiff kind`: the same commands, or with "-- COMMAND" a script that calls them.
Result<int> skiff_kind_main(cmdutil::CommandLine& line);

}  // namespace skiff::kind
