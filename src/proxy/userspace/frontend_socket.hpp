// Frontend sockets, and conversion to and from socket addresses.
#pragma once

#include <boost/asio/ip/udp.hpp>
#include <vector>

#include "skiff/base/result.hpp"
#include "userspace/frontend_filter.hpp"

namespace skiff::proxy {

using SocketAddress = asio::ip::udp::endpoint;  // of either protocol

SocketAddress socket_address(const Target& target);
Target target_of(const SocketAddress& address);  // IPv4 in IPv6 as IPv4

// Opens a frontend's socket in the calling thread's network namespace, with the filter in place
// before any client can connect. Frontends may share a port. Fails with Code::conflict if another
// program uses it.
Result<int> open_frontend(const FrontendKey& key, const std::vector<sock_filter>& filter);
// Replaces the filter. An empty filter accepts all packets.
Result<void> set_filter(int fd, const std::vector<sock_filter>& filter);

}  // namespace skiff::proxy
