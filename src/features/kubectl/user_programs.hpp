// Runs the user's editor and diff program.
#pragma once

#include <sys/wait.h>

#include <cstdio>
#include <cstdlib>
#include <string>

#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::kubectl {

// Blocks, and returns the exit code.
inline int run_shell(const std::string& command) {
  std::fflush(nullptr);
  const int status = std::system(command.c_str());  // NOLINT: the user's own program
  return WIFEXITED(status) ? WEXITSTATUS(status) : 128;
}

inline std::string variable_or(const char* name, const std::string& fallback) {
  const std::string value = cmdutil::getenv_or_empty(name);
  return value.empty() ? fallback : value;
}

}  // namespace skiff::kubectl
