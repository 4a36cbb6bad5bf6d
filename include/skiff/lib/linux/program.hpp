// Runs external programs, such as credential plugins and mount helpers.
#pragma once

#include <sys/types.h>

#include <array>
#include <cstddef>
#include <optional>
#include <string>
#include <vector>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::sys {

struct Program {
  std::vector<std::string> argv;           // the first is a path or is looked up in PATH
  std::vector<std::string> environment;    // "NAME=VALUE"; extends and overrides this process's
  std::string input;                       // its standard input
  Duration timeout = 1min;                 // then it is killed with its descendants
  std::size_t max_output_bytes = 1 << 20;  // it is killed if it prints more
};

struct ProgramResult {
  int status = 0;      // exit code, or 128 + signal number
  std::string output;  // standard output
  std::string errors;  // standard error, without the trailing newline
};

// Runs the program and waits for it to exit. Blocks; thread-safe. Fails with Code::not_found if it
// does not exist, and with Code::timeout or Code::too_large if it was killed for exceeding a limit.
Result<ProgramResult> run_program(const Program& program);

// Starts a program without waiting for it. To capture its output, use run_program().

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
