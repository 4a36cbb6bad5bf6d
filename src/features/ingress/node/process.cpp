#include "node/process.hpp"

#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>

#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::ingress {
namespace {

Result<pid_t> spawn_proxy(const std::string& netns_path, const int (&stdio)[3]) {
  pid_t pid = 0;
  const auto spawn = [&]() -> Result<void> {
    SKIFF_TRY(pid, sys::spawn_self({"skiff", "ingress-proxy"}, stdio));
    return {};
  };
  SKIFF_CHECK(netns_path.empty() ? spawn() : netlink::in_netns(netns_path, spawn));
  return pid;
}

}  // namespace

struct Process::Child {
  Child(const Executor& executor, pid_t p, int fd) : pid(p), pidfd(executor, fd) {}
  pid_t pid;
  asio::posix::stream_descriptor pidfd;  // readable when the process has ended
  ExitHandler on_exit;
};

Result<std::unique_ptr<Process>> Process::start(Env env, TaskGroup& group,
                                                const std::string& netns_path,
                                                ExitHandler on_exit) {
  int pair[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) {
    return errno_error(errno, "failed to start the proxy");
  }
  const int stdio[3] = {pair[1], STDERR_FILENO, STDERR_FILENO};
  const auto pid = spawn_proxy(netns_path, stdio);
  ::close(pair[1]);
  const int pidfd = pid ? sys::real_system().pidfd_open(*pid) : -1;
  if (!pid || pidfd < 0) {
    ::close(pair[0]);
    return pid ? errno_error(-pidfd, "failed to watch the proxy") : pid.error();
  }
  auto child = std::make_shared<Child>(env.executor, *pid, pidfd);
  child->on_exit = std::move(on_exit);
  group.spawn("ingress proxy", wait(child));
  return std::unique_ptr<Process>(new Process(env, pair[0], std::move(child)));
}

Process::~Process() { child_->on_exit = nullptr; }

Task<void> Process::wait(std::shared_ptr<Child> child) {
  boost::system::error_code ec;
  co_await child->pidfd.async_wait(asio::posix::descriptor_base::wait_read, error_into(ec));
  if (ec) co_return;
  int status = 0;
  ::waitpid(child->pid, &status, WNOHANG);
  if (!child->on_exit) co_return;
  child->on_exit(WIFSIGNALED(status) ? fmt::format("signal {}", WTERMSIG(status))
                                     : fmt::format("exit code {}", WEXITSTATUS(status)));
}

}  // namespace skiff::ingress
