#pragma once

#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>

namespace skiff::sys {

// Runs `attempt` in a forked child, which may change its namespaces and limits freely. Returns 0 or
// an errno. The child must not take locks that another thread may hold.
template <class F>
int run_in_child(F attempt) {
  pid_t pid = ::fork();
  if (pid < 0) return errno;
  if (pid == 0) ::_exit(attempt() & 0xff);
  int status = 0;
  while (::waitpid(pid, &status, 0) < 0 && errno == EINTR) {
  }
  if (WIFSIGNALED(status)) return EFAULT;
  return WEXITSTATUS(status);
}

}  // namespace skiff::sys
