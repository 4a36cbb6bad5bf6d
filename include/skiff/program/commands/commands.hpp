// Entry points of the built-in subcommands.
#pragma once

#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::commands {

// `skiff image import|load|pull|ls|rm|tag|prune`: calls the running node, or opens the image store
// directly if none is running.
Result<int> image_main(cmdutil::CommandLine& line);
// `skiff server remove NAME`.
Result<int> server_remove_main(cmdutil::CommandLine& line);
// `skiff token`.
Result<int> token_main(cmdutil::CommandLine& line);
// `skiff user add|rm|ls`.
Result<int> user_main(cmdutil::CommandLine& line);
// `skiff encryption status|rotate|reload`.
Result<int> encryption_main(cmdutil::CommandLine& line);
// `skiff upgrade status|finalize`.
Result<int> upgrade_main(cmdutil::CommandLine& line);
// `skiff completion`: prints a shell completion script.
Result<int> completion_main(cmdutil::CommandLine& line);

Result<int> version_main(cmdutil::CommandLine& line);

// The packages that the binary was built with. packaging/libraries.py generates the definition.
const char* linked_libraries_json();

// `skiff demo`: the self-contained program in the image skiff/demo.
// Without arguments an HTTP server on port 8080; `get URL` fetches a URL, and `dns NAME`
// resolves a name.
Result<int> demo_main(cmdutil::CommandLine& line);

}  // namespace skiff::commands
