// Conversions between Target and socket addresses.
#pragma once

#include <boost/asio/ip/udp.hpp>

#include "model/services.hpp"
#include "skiff/lib/base/task.hpp"

namespace skiff::proxy {

using SocketAddress = asio::ip::udp::endpoint;  // also used for TCP

SocketAddress socket_address(const Target& target);
// An IPv4-mapped IPv6 address becomes an IPv4 address.
Target target_of(const SocketAddress& address);

}  // namespace skiff::proxy
