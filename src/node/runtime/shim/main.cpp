// The entry point of the shim program and of `skiff shim`.
#include <fcntl.h>
#include <linux/keyctl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>

#include "shim/shim.hpp"
#include "shim/step_runner.hpp"
#include "skiff/node/runtime/shim.hpp"

namespace skiff::runtime {
namespace {

// Returns the exit code. `number` is the errno that caused the failure, if any.
int report_error(const std::string& what, int number = 0) {
  std::string line = "skiff shim: " + what + "\n";
  (void)!::write(2, line.data(), line.size());
  return number == EPERM ? kShimExitForbidden : 1;
}

int report_errno(std::string_view what, int number) {
  return report_error(std::string(what) + ": " + sys::error_text(number), number);
}

// Otherwise a container could overwrite it through /proc (CVE-2019-5736).
bool executable_is_read_only_or_deleted() {
  struct statvfs mount {};
  struct stat file {};
  return (::statvfs("/proc/self/exe", &mount) == 0 && (mount.f_flag & ST_RDONLY) != 0) ||
         (::stat("/proc/self/exe", &file) == 0 && file.st_nlink == 0);
}

// Binds a relative name, because the directory's path may not fit into sun_path.
UniqueFd listen_in(const std::string& directory, int& error) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  std::strcpy(address.sun_path, "shim.sock");
  UniqueFd fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  ::umask(0077);
  if (!fd || ::chdir(directory.c_str()) < 0 ||
      (::unlink(address.sun_path) < 0 && errno != ENOENT) ||
      ::bind(fd.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) < 0 ||
      ::listen(fd.get(), 16) < 0) {
    error = errno;
    return {};
  }
  // Create mount points and devices with exactly the requested modes.
  ::umask(0);
  return fd;
}

// Runs as a shim in a child of the starting process. Once the pause process runs or has failed,
// `ready` gets one byte: the exit code for the starting process.
[[noreturn]] void run_shim(UniqueFd listener, const std::string& directory, bool share_pid,
                           const std::string& userns, UniqueFd ready) {
  ::setsid();
  ::prctl(PR_SET_NAME, "skiff-shim");
  ::prctl(PR_SET_CHILD_SUBREAPER, 1);
  UniqueFd null(::open("/dev/null", O_RDWR | O_CLOEXEC));
  for (int fd = 0; fd < 2; ++fd) ::dup2(null.get(), fd);
  // skiff stops the shim through its socket. Only SIGTERM, which the init system sends when the
  // host shuts down, is handled: see Shim::run().
  for (int number : {SIGHUP, SIGINT, SIGPIPE, SIGQUIT, SIGUSR1, SIGUSR2}) {
    ::signal(number, SIG_IGN);
  }
  sigset_t wanted;
  sigemptyset(&wanted);
  sigaddset(&wanted, SIGCHLD);
  sigaddset(&wanted, SIGTERM);
  ::sigprocmask(SIG_BLOCK, &wanted, nullptr);
  UniqueFd signals(::signalfd(-1, &wanted, SFD_CLOEXEC | SFD_NONBLOCK));
  pid_t pause = 0;
  if (share_pid) {
    pause = shim::start_pause(directory, userns);
    if (pause < 0) {
      const auto code =
          static_cast<char>(report_errno("failed to start the pause process", -pause));
      (void)!::write(ready.get(), &code, 1);
      ::_exit(1);
    }
  }
  ::dup2(null.get(), 2);
  null.reset();
  const char success = 0;
  (void)!::write(ready.get(), &success, 1);
  ready.reset();
  ::chdir("/") < 0 ? ::_exit(1) : void();
  shim::Shim shim(std::move(listener), std::move(signals), pause, directory);
  shim.run();
  ::_exit(0);
}

}  // namespace

int shim_main(int argc, char** argv) {
  if (argc != 2) return report_error("usage: skiff shim DIR (skiff starts this for each pod)");
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);  // until ready; a forked child does not inherit it
  // skiff may have died before that. Its successor then removes this sandbox.
  pollfd starter{STDERR_FILENO, 0, 0};
  if (::poll(&starter, 1, 0) > 0 && (starter.revents & POLLERR) != 0) return 1;
  if (!executable_is_read_only_or_deleted())
    return report_error("failed to mount skiff's executable read-only", EPERM);
  ::prctl(PR_SET_DUMPABLE, 0);
  std::string directory = argv[1];
  std::string plan;
  auto& system = sys::real_system();
  int r = system.read_file((directory + "/shim.plan").c_str(), plan, protocol::max_frame);
  if (r < 0) return report_errno("failed to read " + directory + "/shim.plan", -r);
  protocol::Message m;
  std::size_t used = 0;
  if (protocol::parse(plan, m, used) != protocol::Parse::message)
    return report_error(directory + "/shim.plan is corrupt");
  // Containers must not possess the keys of skiff's session. A kernel may have no keyrings, and a
  // seccomp filter that denies them applies to the containers too.
  if (::syscall(SYS_keyctl, KEYCTL_JOIN_SESSION_KEYRING, nullptr) < 0 && errno != ENOSYS &&
      errno != EPERM) {
    return report_errno("failed to create a session keyring (see kernel.keys.maxkeys)", errno);
  }
  shim::StepRunner runner(system);
  if (!runner.run(m.text(protocol::Tag::steps)))
    return report_error(runner.error(), runner.error_number());
  int error = 0;
  UniqueFd listener = listen_in(directory, error);
  if (!listener) return report_errno("failed to listen in " + directory, error);
  int pipe[2];
  if (::pipe2(pipe, O_CLOEXEC) < 0) return report_errno("pipe", errno);
  UniqueFd read_end(pipe[0]);
  UniqueFd write_end(pipe[1]);
  pid_t pid = ::fork();
  if (pid < 0) return report_errno("fork", errno);
  if (pid == 0) {
    read_end.reset();
    const bool share_pid = m.number(protocol::Tag::flags) != 0;
    std::string().swap(plan);
    run_shim(std::move(listener), directory, share_pid, runner.created_userns(),
             std::move(write_end));
  }
  write_end.reset();
  char exit_code = 0;
  return ::read(read_end.get(), &exit_code, 1) == 1 ? exit_code : 1;
}

}  // namespace skiff::runtime
