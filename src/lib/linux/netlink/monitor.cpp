// Monitors link, address and route changes through rtnetlink multicast groups.
#include <linux/netlink.h>
#include <linux/rtnetlink.h>
#include <sys/socket.h>
#include <unistd.h>

#include <boost/asio/posix/stream_descriptor.hpp>

#include "skiff/lib/linux/netlink.hpp"

namespace skiff::netlink {

struct RouteMonitor::State {
  asio::posix::stream_descriptor socket;
};

RouteMonitor::RouteMonitor(std::unique_ptr<State> state) : state_(std::move(state)) {}
RouteMonitor::~RouteMonitor() = default;

Result<std::unique_ptr<RouteMonitor>> RouteMonitor::open(Executor executor) {
  const int fd = ::socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_ROUTE);
  if (fd < 0) return errno_error(errno, "failed to open a netlink socket");
  sockaddr_nl address{};
  address.nl_family = AF_NETLINK;
  // The kernel does not report the IPv4 routes that it removes with a link.
  address.nl_groups =
      RTMGRP_LINK | RTMGRP_IPV4_IFADDR | RTMGRP_IPV4_ROUTE | RTMGRP_IPV6_IFADDR | RTMGRP_IPV6_ROUTE;
  if (::bind(fd, reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0) {
    const Error error = errno_error(errno, "failed to listen for changes of routes");
    ::close(fd);
    return error;
  }
  auto state = std::make_unique<State>(State{asio::posix::stream_descriptor(executor, fd)});
  return std::unique_ptr<RouteMonitor>(new RouteMonitor(std::move(state)));
}

Task<void> RouteMonitor::next() {
  auto& socket = state_->socket;
  co_await socket.async_wait(asio::posix::stream_descriptor::wait_read, asio::use_awaitable);
  // Discard the messages, because callers reread the state. An overflow (ENOBUFS) also counts as a
  // change.
  char byte = 0;
  while (::recv(socket.native_handle(), &byte, 1, MSG_DONTWAIT | MSG_TRUNC) > 0 ||
         errno == ENOBUFS) {
  }
}

}  // namespace skiff::netlink
