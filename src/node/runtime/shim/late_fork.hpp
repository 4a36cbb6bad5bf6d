// Moves a launch into an existing PID namespace as its last step before execve(2).
//
// A container with CAP_SYS_PTRACE controls every process in its PID namespace. So the shim's child
// does the privileged set-up outside, and forks into the namespace only when it has the container's
// root, credentials and seccomp filter. See docs/internals/node.md.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <memory>
#include <string>

namespace skiff::runtime::shim {

// The shim creates it before it forks, and the child uses its copy. Functions that return int
// return 0 or a negative errno.
class LateFork {
 public:
  // Null if memory is short.
  static std::unique_ptr<LateFork> create();
  ~LateFork();
  LateFork(const LateFork&) = delete;
  LateFork& operator=(const LateFork&) = delete;

  // In the shim, after it has forked. Whoever can write the PID can direct the shim's signals.
  int hide_from_children();
  // In the shim: the new process, or 0 before it exists. Set before that process can run or exit.
  pid_t pid() const noexcept { return *pid_; }

  // In the child, before the seccomp filter is loaded.
  int prepare();
  // Instructions that go before the container's filter, so that it need not allow enter().
  std::string seccomp_prefix() const;
  // Returns in a new child of the shim, which leads a session; the caller exits. `terminal`:
  // standard input becomes the controlling terminal.
  int enter(bool terminal);

  // In place of prepare() and enter(). Returns in a new process with these CLONE_* flags; the
  // caller exits.
  int enter_new_namespaces(std::uint64_t flags);

 private:
  explicit LateFork(volatile pid_t* pid) : pid_(pid) {}

  volatile pid_t* pid_;           // in a page that the shim and its child share
  unsigned long cookie_[2] = {};  // marks the system calls of enter(); unknown to the program
};

// Waits for a child that exits with 0 or an errno. `child` may be the negative errno of its fork.
int wait_for_helper(pid_t child);

}  // namespace skiff::runtime::shim
