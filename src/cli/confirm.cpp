#include "skiff/cli/confirm.hpp"

#include <unistd.h>

#include <cstdio>

#include "skiff/base/text.hpp"

namespace skiff::cli {

Result<void> confirm_deletion(const std::string& target) {
  if (::isatty(STDIN_FILENO) != 1) return {};
  // If standard error is redirected, the question goes to standard output.
  // The streams that escape control characters have no fileno().
  const bool on_stderr = ::isatty(STDERR_FILENO) == 1;
  if (!on_stderr && ::isatty(STDOUT_FILENO) != 1) return {};
  std::FILE* terminal = on_stderr ? stderr : stdout;
  std::fprintf(terminal, "Delete %s? [y/N] ", target.c_str());
  std::fflush(terminal);
  std::string line;
  for (int c = std::getchar(); c != EOF && c != '\n'; c = std::getchar()) {
    line += static_cast<char>(c);
  }
  if (iequals(line, "y") || iequals(line, "yes")) return {};
  return bad_request("nothing was deleted");
}

}  // namespace skiff::cli
