// Runs short-lived external programs, such as credential plugins and mount helpers.
#pragma once

#include <cstddef>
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

}  // namespace skiff::sys
