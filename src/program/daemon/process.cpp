#include "skiff/program/daemon/process.hpp"

#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <vector>

#include "skiff/lib/base/print.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/program/daemon/hidden_tokens.hpp"

namespace skiff::daemon {

void raise_file_limit() {
  rlimit limit{};
  if (::getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
  // Containers inherit the limit, and some programs close or allocate for every possible
  // descriptor.
  constexpr rlim_t kMaxOpenFiles = 1U << 20U;
  limit.rlim_cur = std::min(limit.rlim_max, kMaxOpenFiles);
  ::setrlimit(RLIMIT_NOFILE, &limit);
}

int reexec() {
  std::vector<std::string> args = original_command_line();
  std::vector<char*> argv;
  for (std::string& word : args) argv.push_back(word.data());
  argv.push_back(nullptr);
  ::execv("/proc/self/exe", argv.data());
  print_err("skiff: failed to restart: {}\n", sys::error_text(errno));
  return 1;
}

}  // namespace skiff::daemon
