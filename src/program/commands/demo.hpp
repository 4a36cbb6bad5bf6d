// `skiff demo`: the self-contained program in the image skiff/demo.
#pragma once

#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::commands {

// Without arguments an HTTP server on port 8080; `get URL` fetches a URL, and `dns NAME`
// resolves a name.
Result<int> demo_main(cmdutil::CommandLine& line);

}  // namespace skiff::commands
