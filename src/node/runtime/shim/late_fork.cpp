#include "shim/late_fork.hpp"

#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <bit>
#include <cerrno>
#include <csignal>
#include <cstddef>

namespace skiff::runtime::shim {
namespace {

// With CLONE_PARENT_SETTID, the kernel stores the new PID before it starts the process.
constexpr std::uint32_t late_fork_flags = CLONE_PARENT | CLONE_PARENT_SETTID | SIGCHLD;

}  // namespace

std::unique_ptr<LateFork> LateFork::create() {
  void* page =
      ::mmap(nullptr, sizeof(pid_t), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  if (page == MAP_FAILED) return nullptr;
  std::unique_ptr<LateFork> out(new LateFork(static_cast<pid_t*>(page)));
  *out->pid_ = 0;  // allocates the page, which the kernel's store could fail to do
  return out;
}

LateFork::~LateFork() { ::munmap(const_cast<pid_t*>(pid_), sizeof(pid_t)); }

int LateFork::hide_from_children() {
  return ::madvise(const_cast<pid_t*>(pid_), sizeof(pid_t), MADV_DONTFORK) < 0 ? -errno : 0;
}

int LateFork::prepare() {
  if (::syscall(SYS_getrandom, &cookie_, sizeof cookie_, 0) < 0) return -errno;
  return hide_from_children();
}

// The system call number is tested first, so that the kernel can still cache the other decisions.
std::string LateFork::seccomp_prefix() const {
  static_assert(std::endian::native == std::endian::little);
  const auto load = [](std::size_t offset) {
    return sock_filter{BPF_LD | BPF_W | BPF_ABS, 0, 0, static_cast<std::uint32_t>(offset)};
  };
  const auto skip = [](std::uint64_t value, std::uint8_t if_equal, std::uint8_t otherwise) {
    return sock_filter{BPF_JMP | BPF_JEQ | BPF_K, if_equal, otherwise,
                       static_cast<std::uint32_t>(value)};
  };
  const sock_filter program[] = {
      load(offsetof(seccomp_data, nr)),
      skip(SYS_setsid, 4, 0),
      skip(SYS_ioctl, 3, 0),
      skip(SYS_clone, 0, 7),
      load(offsetof(seccomp_data, args[0])),
      skip(late_fork_flags, 0, 5),
      load(offsetof(seccomp_data, args[4])),
      skip(cookie_[0], 0, 3),
      load(offsetof(seccomp_data, args[5])),
      skip(cookie_[1], 0, 1),
      {BPF_RET | BPF_K, 0, 0, SECCOMP_RET_ALLOW},
  };
  return {reinterpret_cast<const char*>(program), sizeof program};
}

// None of the three calls uses its fifth or sixth argument.
int LateFork::enter(bool terminal) {
  const long pid =
      ::syscall(SYS_clone, long{late_fork_flags}, 0L, pid_, 0L, cookie_[0], cookie_[1]);
  if (pid > 0) ::_exit(0);
  if (pid < 0 || ::syscall(SYS_setsid, 0L, 0L, 0L, 0L, cookie_[0], cookie_[1]) < 0) return -errno;
  if (!terminal) return 0;
  return ::syscall(SYS_ioctl, 0L, long{TIOCSCTTY}, 0L, 0L, cookie_[0], cookie_[1]) < 0 ? -errno : 0;
}

int LateFork::enter_new_namespaces(std::uint64_t flags) {
  if (const int r = hide_from_children(); r < 0) return r;
  const long pid = ::syscall(SYS_clone, static_cast<long>(flags) | CLONE_PARENT_SETTID | SIGCHLD,
                             0L, pid_, 0L, 0L);
  if (pid > 0) ::_exit(0);
  return pid < 0 ? -errno : 0;
}

int wait_for_helper(pid_t child) {
  if (child < 0) return child;
  int status = 0;
  if (::waitpid(child, &status, 0) < 0) return -errno;
  return WIFEXITED(status) ? -WEXITSTATUS(status) : -EINTR;
}

}  // namespace skiff::runtime::shim
