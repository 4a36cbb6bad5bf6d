// Signal names, and spawning skiff's binary or an embedded program.
#include <fcntl.h>
#include <linux/mount.h>
#include <signal.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/embedded_program.hpp"
#include "skiff/lib/linux/mount_attributes.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::sys {
namespace {

struct SignalName {
  std::string_view name;
  int number;
};
constexpr SignalName signal_names[] = {
    {"HUP", SIGHUP},   {"INT", SIGINT},       {"QUIT", SIGQUIT}, {"ILL", SIGILL},
    {"TRAP", SIGTRAP}, {"ABRT", SIGABRT},     {"BUS", SIGBUS},   {"FPE", SIGFPE},
    {"KILL", SIGKILL}, {"USR1", SIGUSR1},     {"SEGV", SIGSEGV}, {"USR2", SIGUSR2},
    {"PIPE", SIGPIPE}, {"ALRM", SIGALRM},     {"TERM", SIGTERM}, {"STKFLT", SIGSTKFLT},
    {"CHLD", SIGCHLD}, {"CONT", SIGCONT},     {"STOP", SIGSTOP}, {"TSTP", SIGTSTP},
    {"TTIN", SIGTTIN}, {"TTOU", SIGTTOU},     {"URG", SIGURG},   {"XCPU", SIGXCPU},
    {"XFSZ", SIGXFSZ}, {"VTALRM", SIGVTALRM}, {"PROF", SIGPROF}, {"WINCH", SIGWINCH},
    {"IO", SIGIO},     {"PWR", SIGPWR},       {"SYS", SIGSYS},   {"CLD", SIGCHLD},
    {"POLL", SIGPOLL}, {"IOT", SIGABRT},
};

// Real-time signals as glibc numbers them for programs: 34 to 64.
constexpr int rt_min = 34;
constexpr int rt_max = 64;

int parse_realtime(std::string_view name) noexcept {
  int base = 0;
  int sign = 1;
  if (name.starts_with("RTMIN")) {
    base = rt_min;
  } else if (name.starts_with("RTMAX")) {
    base = rt_max;
    sign = -1;
  } else {
    return 0;
  }
  name.remove_prefix(5);
  int offset = 0;
  if (!name.empty()) {
    if (name.front() != (sign > 0 ? '+' : '-')) return 0;
    const auto parsed = parse_integer<int>(name.substr(1));
    if (!parsed) return 0;
    offset = *parsed;
  }
  int number = base + sign * offset;
  return number >= rt_min && number <= rt_max ? number : 0;
}

// A read-only, detached bind mount of the running executable, or none. A shim checks the result.
UniqueFd open_self_read_only() {
  System& system = real_system();
  UniqueFd tree(system.open_tree(AT_FDCWD, "/proc/self/exe", OPEN_TREE_CLONE));
  // After unshare(), that link leads to a mount of the previous namespace, which cannot be cloned.
  if (char path[4096] = {}; !tree && ::readlink("/proc/self/exe", path, sizeof path - 1) > 0)
    tree = UniqueFd(system.open_tree(AT_FDCWD, path, OPEN_TREE_CLONE));
  if (tree && set_detached_attributes(system, tree, {.read_only = true}) < 0) tree.reset();
  return tree;
}

constexpr const char* kEmbeddedProgramName = "skiff";

// `program_mount` holds an embedded program to execute instead of this binary, or is -1.
[[noreturn]] void exec_child(int program_mount, char* const* argv, char* const* envp,
                             const int (&stdio)[3]) {
  ::setsid();
  int moved[3];
  for (int i = 0; i < 3; ++i) moved[i] = ::fcntl(stdio[i], F_DUPFD, 10);
  if (program_mount >= 0) program_mount = ::fcntl(program_mount, F_DUPFD, 10);
  for (int i = 0; i < 3; ++i) ::dup2(moved[i], i);
  if (program_mount >= 0) program_mount = ::dup3(program_mount, 3, O_CLOEXEC);
  ::closefrom(program_mount >= 0 ? 4 : 3);  // reads /proc before Linux 5.9, and aborts on failure
  sigset_t none;
  sigemptyset(&none);
  ::sigprocmask(SIG_SETMASK, &none, nullptr);
  if (program_mount >= 0) {
    ::syscall(SYS_execveat, program_mount, kEmbeddedProgramName, argv, envp, 0);
  }
  const int exe = open_self_read_only().release();
  if (exe >= 0) ::dup3(exe, 5, O_CLOEXEC);  // not execveat(), which TOMOYO fails without /dev/fd
  ::execve(exe >= 0 ? "/proc/self/fd/5" : "/proc/self/exe", argv, envp);
  constexpr std::string_view kFailure = "failed to execute skiff's executable\n";
  (void)!::write(STDERR_FILENO, kFailure.data(), kFailure.size());
  ::_exit(127);
}

// A separate function, because a vfork child must not modify the parent's variables. vfork avoids
// copying page tables, but starting in a cgroup requires clone3. Returns the PID or a negative
// errno.
[[gnu::noinline]] pid_t fork_child(int cgroup_fd, int program_mount, char* const* argv,
                                   char* const* envp, const int (&stdio)[3]) {
  if (cgroup_fd < 0) {
    pid_t pid = ::vfork();
    if (pid == 0) exec_child(program_mount, argv, envp, stdio);
    return pid < 0 ? -errno : pid;
  }
  pid_t pid = real_system().fork_into(0, cgroup_fd, nullptr);
  if (pid == 0) exec_child(program_mount, argv, envp, stdio);
  return pid;
}

Result<pid_t> spawn_child(int program_mount, const std::vector<std::string>& argv,
                          const int (&stdio)[3], const std::string& cgroup) {
  std::vector<char*> arguments;
  for (const auto& a : argv) arguments.push_back(const_cast<char*>(a.c_str()));
  arguments.push_back(nullptr);
  // skiff's environment is not inherited, because it may contain secrets.
  char* environment[] = {const_cast<char*>("PATH=/usr/sbin:/usr/bin:/sbin:/bin"), nullptr};
  const UniqueFd cgroup_fd(::open(cgroup.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!cgroup_fd && !cgroup.empty())
    return errno_error(errno, "failed to open the cgroup " + cgroup);
  sigset_t all;
  sigset_t before;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &before);
  pid_t pid = fork_child(cgroup_fd.get(), program_mount, arguments.data(), environment, stdio);
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  if (pid < 0) return errno_error(-pid, "failed to start a process");
  return pid;
}

Result<void> write_program(int directory, std::string_view image) {
  const UniqueFd file(
      ::openat(directory, kEmbeddedProgramName, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0500));
  if (!file) return errno_error(errno, "failed to create the program's file");
  return files::write_all(file.get(), image, "the program's file");
}

}  // namespace

int parse_signal(std::string_view text) noexcept {
  if (const auto number = parse_integer<int>(text)) {
    return *number >= 1 && *number <= rt_max ? *number : 0;
  }
  std::string name = upper(text);
  std::string_view bare = name;
  if (bare.starts_with("SIG")) bare.remove_prefix(3);
  for (const auto& known : signal_names) {
    if (known.name == bare) return known.number;
  }
  return parse_realtime(bare);
}

std::string signal_name(int number) {
  for (const auto& known : signal_names) {
    if (known.number == number) return "SIG" + std::string(known.name);
  }
  if (number >= rt_min && number <= rt_max) {
    return "SIGRTMIN" + (number == rt_min ? "" : fmt::format("+{}", number - rt_min));
  }
  return fmt::format("SIG{}", number);
}

Result<pid_t> spawn_self(const std::vector<std::string>& argv, const int (&stdio)[3],
                         const std::string& cgroup) {
  return spawn_child(-1, argv, stdio, cgroup);
}

Result<EmbeddedProgram> EmbeddedProgram::create(std::string_view image) {
  const UniqueFd tmpfs(static_cast<int>(::syscall(SYS_fsopen, "tmpfs", FSOPEN_CLOEXEC)));
  if (!tmpfs || ::syscall(SYS_fsconfig, tmpfs.get(), FSCONFIG_CMD_CREATE, 0L, 0L, 0) < 0) {
    return errno_error(errno, "failed to create a tmpfs");
  }
  UniqueFd mount(static_cast<int>(::syscall(SYS_fsmount, tmpfs.get(), FSMOUNT_CLOEXEC, 0)));
  if (!mount) return errno_error(errno, "failed to mount a tmpfs");
  SKIFF_CHECK(write_program(mount.get(), image));
  // The flag of the superblock, because that of a detached mount cannot be set before Linux 5.12.
  if (::syscall(SYS_fsconfig, tmpfs.get(), FSCONFIG_SET_FLAG, "ro", 0L, 0) < 0 ||
      ::syscall(SYS_fsconfig, tmpfs.get(), FSCONFIG_CMD_RECONFIGURE, 0L, 0L, 0) < 0) {
    return errno_error(errno, "failed to make a tmpfs read-only");
  }
  return EmbeddedProgram(std::move(mount));
}

Result<pid_t> EmbeddedProgram::spawn(const std::vector<std::string>& argv, const int (&stdio)[3],
                                     const std::string& cgroup) const {
  return spawn_child(mount_.get(), argv, stdio, cgroup);
}

}  // namespace skiff::sys
