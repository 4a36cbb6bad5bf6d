// A container with CAP_SYS_PTRACE can take over the pause process, so it is left with an empty
// root, no descriptors, no capabilities and almost no system calls.
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/mount.h>
#include <poll.h>
#include <sched.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstring>

#include "shim/shim.hpp"
#include "shim/step_runner.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/security.hpp"

namespace skiff::runtime::shim {
namespace {

// The root becomes a detached mount, from which ".." does not lead to the unmasked /proc.
int enter_empty_root(sys::System& system, const std::string& mount_point, bool in_userns) {
  constexpr unsigned long restricted = MS_NOSUID | MS_NODEV | MS_NOEXEC;
  constexpr int detach = 2;  // MNT_DETACH
  int r = system.mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr);
  if (r >= 0) {
    r = system.mount("tmpfs", mount_point.c_str(), "tmpfs", restricted, "size=4k,uid=0,gid=0");
  }
  if (r >= 0) r = system.change_directory(mount_point.c_str());
  if (in_userns) {  // so far it was the host's root, who alone can reach the mount point
    if (r >= 0) r = system.set_groups(nullptr, 0);
    if (r >= 0) r = system.set_gid(0);
    if (r >= 0) r = system.set_uid(0);
    if (r >= 0) r = system.prctl(PR_SET_PDEATHSIG, SIGKILL, 0);  // reset with the IDs
  } else {
    if (r >= 0) r = system.make_directory("proc", 0555);
    if (r >= 0) r = system.mount("proc", "proc", "proc", restricted, nullptr);
  }
  if (r >= 0) r = system.make_directory("empty", 0555);
  if (r >= 0) r = system.pivot_root(".", ".");
  if (r >= 0) r = system.unmount(".", detach);  // the old root
  if (r >= 0)
    r = system.mount("tmpfs", "/empty", "tmpfs", restricted | MS_RDONLY, "size=4k,mode=555");
  if (r >= 0) r = system.change_directory("/empty");
  if (r >= 0) r = system.unmount("/empty", detach);
  if (r >= 0 && ::chroot(".") < 0) r = -errno;
  return r;
}

int confine_pause(sys::System& system, const std::string& directory, bool in_userns, int ready) {
  sys::SeccompProfile profile;
  profile.rules.push_back(
      {{"ppoll", "ppoll_time64", "write", "close", "exit_group"}, "SCMP_ACT_ALLOW", {}, {}});
  const auto program = sys::compile_seccomp(profile);
  if (!program) return -EINVAL;
  std::vector<std::uint64_t> instructions = **program;
  const sock_fprog filter{static_cast<unsigned short>(instructions.size()),
                          reinterpret_cast<sock_filter*>(instructions.data())};
  int r = enter_empty_root(system, directory + "/empty", in_userns);
  if (r < 0) return r;
  const auto kept = static_cast<unsigned>(ready);
  if (::close_range(0, kept - 1, 0) < 0 || ::close_range(kept + 1, ~0U, 0) < 0) return -errno;
  r = system.set_capabilities(0, 0, 0);
  if (r >= 0) r = system.prctl(PR_SET_NO_NEW_PRIVS, 1, 0);
  return r < 0 ? r : system.load_seccomp(filter, 0);
}

// Containers see the command line of upstream's pause image, and not the shim's. If the last byte
// of the arguments is not NUL, the kernel shows only what precedes the first one
// (proc_pid_cmdline(5)).
void replace_command_line() {
  constexpr char name[] = "/pause";
  std::string old;
  sys::real_system().read_file("/proc/self/cmdline", old);
  if (old.size() <= sizeof name || !old.starts_with(program_invocation_name)) return;
  std::memset(program_invocation_name, ' ', old.size());
  std::memcpy(program_invocation_name, name, sizeof name);
}

[[noreturn]] void run_pause(const std::string& directory, bool in_userns, int ready) {
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  ::prctl(PR_SET_NAME, "pause");
  replace_command_line();
  ::signal(SIGCHLD, SIG_IGN);  // the kernel then reaps the orphans
  const int r = confine_pause(sys::real_system(), directory, in_userns, ready);
  (void)!::write(ready, &r, sizeof r);
  if (r < 0) ::_exit(1);
  ::close(ready);
  for (;;) ::ppoll(nullptr, 0, nullptr, nullptr);
}

// Like fork(2), into new PID and mount namespaces that belong to the user namespace at `userns`.
pid_t fork_in_userns(sys::System& system, const std::string& userns) {
  const UniqueFd userns_fd(system.open_at(AT_FDCWD, userns.c_str(), O_RDONLY, 0, 0));
  if (!userns_fd) return userns_fd.get();
  std::unique_ptr<LateFork> fork = LateFork::create();
  if (!fork) return -ENOMEM;
  const pid_t creator = system.fork_into(0, -1, nullptr);
  if (creator == 0) {
    int r = system.setns(userns_fd.get(), CLONE_NEWUSER);
    if (r >= 0) r = fork->enter_new_namespaces(CLONE_PARENT | CLONE_NEWPID | CLONE_NEWNS);
    if (r < 0) ::_exit(-r);
    return 0;
  }
  const int r = wait_for_helper(creator);
  return r < 0 ? r : fork->pid();
}

}  // namespace

pid_t start_pause(const std::string& directory, const std::string& userns) {
  int pipe[2];
  if (::pipe2(pipe, O_CLOEXEC) < 0) return -errno;
  UniqueFd read_end(pipe[0]);
  UniqueFd write_end(pipe[1]);
  sys::System& system = sys::real_system();
  const pid_t pid = userns.empty() ? system.fork_into(CLONE_NEWPID | CLONE_NEWNS, -1, nullptr)
                                   : fork_in_userns(system, userns);
  if (pid == 0) run_pause(directory, !userns.empty(), write_end.get());
  if (pid < 0) return pid;
  write_end.reset();
  int result = -EIO;
  if (::read(read_end.get(), &result, sizeof result) == sizeof result && result >= 0) return pid;
  ::waitpid(pid, nullptr, 0);
  return result;
}

}  // namespace skiff::runtime::shim
