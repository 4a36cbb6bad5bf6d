#include "restart_guard.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>

#include "skiff/lib/linux/spawn.hpp"

namespace skiff::install {

RestartGuard::~RestartGuard() {
  if (shell_ < 0) return;
  ::kill(shell_, SIGKILL);
  sys::wait_for_child(shell_);
}

Result<void> RestartGuard::start_shell() {
  SKIFF_TRY(sys::Pipe pipe, sys::make_pipe());
  const UniqueFd null(::open("/dev/null", O_WRONLY | O_CLOEXEC));
  if (!null) return errno_error(errno, "failed to open /dev/null");
  // The end of a login session signals all its processes. The service must not inherit the trap.
  const std::string script =
      "trap '' HUP TERM; read -r line; trap - HUP TERM; " + service_.start_command();
  sys::SpawnOptions options;
  options.streams = {pipe.read_end.get(), null.get(), null.get()};
  options.group = sys::SpawnOptions::Group::new_session;
  SKIFF_TRY(shell_, sys::spawn_program({"/bin/sh", "-c", script}, options));
  alive_ = std::move(pipe.write_end);
  return {};
}

Result<void> RestartGuard::stop() {
  if (shell_ < 0) SKIFF_CHECK(start_shell());
  // The command that stops the service may outlive this process. It inherits the pipe, so that the
  // start comes after it.
  const UniqueFd inherited(::dup(alive_.get()));
  if (!inherited) return errno_error(errno, "failed to duplicate a pipe");
  return service_.stop();
}

}  // namespace skiff::install
