#include "skiff/program/cmdutil/confirm.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>

#include "skiff/lib/base/terminal.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::cmdutil {

Result<void> confirm_deletion(const std::string& target) {
  if (::isatty(STDIN_FILENO) != 1) return {};
  // Not on standard output or error, which may be redirected, as in `2>&1 | tee log`.
  std::fflush(nullptr);
  const char* name = ::ttyname(STDIN_FILENO);
  const UniqueFd reopened(name != nullptr ? ::open(name, O_WRONLY | O_NOCTTY | O_CLOEXEC) : -1);
  const int terminal = reopened.get() >= 0 ? reopened.get() : STDIN_FILENO;
  const std::string question = fmt::format("Delete {}? [y/N] ", escape_controls(target));
  if (::write(terminal, question.data(), question.size()) < 0) {
    return errno_error(errno, "failed to ask on the terminal; pass --yes to delete without asking");
  }
  std::string line;
  for (int c = std::getchar(); c != EOF && c != '\n'; c = std::getchar()) {
    line += static_cast<char>(c);
  }
  if (iequals(line, "y") || iequals(line, "yes")) return {};
  return bad_request("nothing was deleted");
}

}  // namespace skiff::cmdutil
