// How messages name `skiff prepare`.
#pragma once

#include <filesystem>
#include <string>

#include "skiff/program/cmdutil/quoting.hpp"

namespace skiff::cmdutil {

// The path of the running binary; "" without /proc.
inline std::string running_program() {
  std::error_code ec;
  return std::filesystem::read_symlink("/proc/self/exe", ec);
}

// The shell command that prepares this host for the running binary.
inline std::string prepare_command() {
  const std::string path = running_program();
  // The PATH of sudo lacks /usr/local/bin on some systems.
  const bool by_name = path.empty() || path == "/usr/bin/skiff";
  return "sudo " + (by_name ? "skiff" : shell_word(path)) + " prepare";
}

}  // namespace skiff::cmdutil
