#include "skiff/program/cmdutil/standard_input.hpp"

#include <poll.h>
#include <sys/epoll.h>
#include <unistd.h>

#include <boost/asio/posix/stream_descriptor.hpp>
#include <cerrno>

#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::cmdutil {

Task<Result<std::string>> read_standard_input(Executor executor) {
  constexpr const char* kContext = "failed to read the standard input";
  for (;;) {
    if (pollfd input{STDIN_FILENO, POLLIN, 0}; ::poll(&input, 1, 0) > 0) {
      std::string buffer(32 * 1024, '\0');
      const ssize_t n = ::read(STDIN_FILENO, buffer.data(), buffer.size());
      if (n >= 0) co_return buffer.substr(0, static_cast<std::size_t>(n));
      if (errno != EINTR && errno != EAGAIN) co_return errno_error(errno, kContext);
    }
    // Asio makes what it waits for non-blocking, so it gets an epoll instance in place of the
    // input.
    UniqueFd poller(::epoll_create1(EPOLL_CLOEXEC));
    epoll_event event{.events = EPOLLIN, .data = {}};
    if (!poller || ::epoll_ctl(poller.get(), EPOLL_CTL_ADD, STDIN_FILENO, &event) != 0) {
      co_return errno_error(errno, kContext);
    }
    asio::posix::stream_descriptor ready(executor, poller.release());
    co_await ready.async_wait(asio::posix::descriptor_base::wait_read, asio::use_awaitable);
  }
}

}  // namespace skiff::cmdutil
