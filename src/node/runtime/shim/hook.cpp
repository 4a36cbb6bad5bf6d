#include "shim/hook.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>

#include "shim/step_runner.hpp"

namespace skiff::runtime::shim {
namespace {

[[noreturn]] void execute_hook(const HookCall& call, int input, int output) {
  ::setsid();
  for (int fd = 0; fd < 3; ++fd) ::dup2(fd == 0 ? input : output, fd);
  StepRunner runner(sys::real_system());
  if (::close_range(3, ~0U, 0) == 0 && ::chdir("/") == 0 && runner.run(call.steps)) {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);  // nothing else would enforce the timeout
    runner.execute(call.path, call.args, call.env);
  }
  (void)!::write(STDERR_FILENO, runner.error().data(), runner.error().size());
  ::_exit(127);
}

}  // namespace

Result<void> run_hook(const HookCall& call, int pid) {
  // Unlike pipes, files block neither side, even if the hook leaves a process behind.
  const UniqueFd input(::memfd_create("state", MFD_CLOEXEC));
  const UniqueFd output(::memfd_create("output", MFD_CLOEXEC));
  const std::string state = fmt::format("{{\"pid\":{},{}", pid, call.state.substr(1));
  const bool prepared =
      input && output && ::pwrite(input.get(), state.data(), state.size(), 0) == std::ssize(state);
  const pid_t child = prepared ? ::fork() : -1;
  if (child < 0) return errno_error(errno, "failed to start the hook " + call.path);
  if (child == 0) execute_hook(call, input.get(), output.get());
  const UniqueFd process(sys::real_system().pidfd_open(child));
  pollfd exited{process.get(), POLLIN, 0};
  const timespec limit{call.timeout.count(), 0};
  int ready = -1;
  while (process && (ready = ::ppoll(&exited, 1, &limit, nullptr)) < 0 && errno == EINTR) {
  }
  if (ready <= 0 && ::kill(-child, SIGKILL) < 0) ::kill(child, SIGKILL);
  int status = -1;
  while (::waitpid(child, &status, 0) < 0 && errno == EINTR) {
  }
  if (status == 0) return {};
  std::string text(1000, '\0');
  const off_t from = std::max<off_t>(::lseek(output.get(), 0, SEEK_END) - std::ssize(text), 0);
  text.resize(std::max<ssize_t>(::pread(output.get(), text.data(), text.size(), from), 0));
  const int code = WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
  const std::string end = ready == 0 ? "timed out" : fmt::format("exited with code {}", code);
  return Error{Code::internal, fmt::format("the hook {} {}: {}", call.path, end, text)};
}

int StepRunner::change_root(const char* path) {
  host_root_ = system_.open_at(AT_FDCWD, "/", O_PATH, 0, 0);
  const int r = host_root_ < 0 ? host_root_ : system_.change_directory(path);
  return r >= 0 && ::chroot(".") < 0 ? -errno : r;
}

int StepRunner::await_hooks() {
  const UniqueFd root(host_root_);
  if (::fchdir(root.get()) < 0 || ::chroot(".") < 0) return -errno;
  std::string pid;  // as the host knows it
  if (const int r = system_.read_link(AT_FDCWD, "/proc/self", pid); r < 0) return r;
  if (::send(hook_socket_, pid.data(), pid.size(), MSG_NOSIGNAL) < 0) return -errno;
  char reply[2048];
  const ssize_t n = ::recv(hook_socket_, reply, sizeof reply, 0);
  if (n <= 0) return -ECONNRESET;
  error_.assign(reply, static_cast<std::size_t>(n));
  return error_ == hooks_succeeded ? 0 : -ECANCELED;
}

}  // namespace skiff::runtime::shim
