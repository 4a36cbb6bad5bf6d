// Starts a program without waiting for it. To capture its output, use run_program().
#pragma once

#include <sys/types.h>

#include <array>
#include <optional>
#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::sys {

struct Pipe {
  UniqueFd read_end, write_end;
};
Result<Pipe> make_pipe();  // blocking, and closed on exec

struct SpawnOptions {
  enum class Group : std::uint8_t { inherited, new_group, new_session };
  std::optional<std::vector<std::string>> environment;  // "NAME=VALUE"; unset: this process's
  std::array<int, 3> streams = {-1, -1, -1};  // standard input, output and error; -1: inherited
  Group group = Group::inherited;
};

// `argv[0]` is a path or is looked up in PATH. The program starts with no signal blocked and the
// default action for SIGPIPE. Thread-safe. Errors use the codes of errno_error().
Result<pid_t> spawn_program(std::vector<std::string> argv, SpawnOptions options = {});

// Blocks until the child ends. Returns its exit code, or 128 + the number of the signal.
int wait_for_child(pid_t pid);

}  // namespace skiff::sys
