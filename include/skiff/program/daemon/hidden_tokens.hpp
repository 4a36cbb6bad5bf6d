// Keeps tokens out of /proc/PID/cmdline, which every local user can read.
#pragma once

#include <string>
#include <vector>

namespace skiff::daemon {

// Saves the arguments of main(), and then overwrites the values of the flags that take tokens. Call
// once, before any thread starts.
void hide_tokens(int argc, char** argv);

// The arguments as they were before that, including the program's name.
const std::vector<std::string>& original_command_line();

}  // namespace skiff::daemon
