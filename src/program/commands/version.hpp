// `skiff version`.
#pragma once

#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::commands {

Result<int> version_main(cmdutil::CommandLine& line);

// The packages that the binary was built with. packaging/libraries.py generates the definition.
const char* linked_libraries_json();

}  // namespace skiff::commands
