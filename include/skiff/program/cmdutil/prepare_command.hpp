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

// Whether sudo finds the program by its name.
inline bool is_system_program(const std::string& path) {
  return path == "/usr/bin/skiff" || path == "/usr/local/bin/skiff";
}

// The shell command that prepares this host for the running binary.
inline std::string prepare_command() {
  const std::string path = running_program();
  const bool by_name = path.empty() || is_system_program(path);
  return "sudo " + (by_name ? "skiff" : shell_word(path)) + " prepare";
}

}  // namespace skiff::cmdutil
