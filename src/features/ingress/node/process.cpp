#include "node/process.hpp"

#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <boost/asio/redirect_error.hpp>
#include <cerrno>

#include "skiff/linux/system.hpp"

namespace skiff::ingress {

struct Process::Watched {
  Watched(const Executor& executor, pid_t p, int pidfd) : pid(p), end(executor, pidfd) {}
  pid_t pid;
  asio::posix::stream_descriptor end;  // readable when the process has ended
  Ended ended;
};

Result<std::unique_ptr<Process>> Process::start(Env env, TaskGroup& group, Ended ended) {
  int pair[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) {
    return errno_error(errno, "failed to start the proxy");
  }
  const int stdio[3] = {pair[1], STDERR_FILENO, STDERR_FILENO};
  const auto pid = sys::spawn_self({"skiff", "ingress-proxy"}, stdio);
  ::close(pair[1]);
  const int pidfd = pid ? sys::real_system().pidfd_open(*pid) : -1;
  if (!pid || pidfd < 0) {
    ::close(pair[0]);
    return pid ? errno_error(-pidfd, "failed to watch the proxy") : pid.error();
  }
  auto watched = std::make_shared<Watched>(env.executor, *pid, pidfd);
  watched->ended = std::move(ended);
  group.spawn("ingress proxy", wait(watched));
  return std::unique_ptr<Process>(new Process(env, pair[0], std::move(watched)));
}

Process::~Process() { watched_->ended = nullptr; }

Task<void> Process::wait(std::shared_ptr<Watched> watched) {
  boost::system::error_code ec;
  co_await watched->end.async_wait(asio::posix::descriptor_base::wait_read,
                                   asio::redirect_error(asio::use_awaitable, ec));
  if (ec) co_return;
  int status = 0;
  ::waitpid(watched->pid, &status, WNOHANG);
  if (!watched->ended) co_return;
  watched->ended(WIFSIGNALED(status) ? "signal " + std::to_string(WTERMSIG(status))
                                     : "exit code " + std::to_string(WEXITSTATUS(status)));
}

}  // namespace skiff::ingress
