// The kinds of sockets that the supervisor asks the namespace init and its peers for.
#pragma once

#include <sys/socket.h>

#include <array>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/ip/udp.hpp>
#include <string>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::localcluster {

enum class Transport : std::uint8_t { tcp, udp };

struct SocketKind {
  Transport transport = Transport::tcp;
  bool v6 = false;

  static std::array<SocketKind, 4> all() {
    using enum Transport;
    return {{{tcp, false}, {tcp, true}, {udp, false}, {udp, true}}};
  }

  std::string name() const {
    return std::string(transport == Transport::udp ? "udp" : "tcp") + (v6 ? "6" : "");
  }

  // Non-blocking, in the caller's network namespace.
  Result<UniqueFd> open() const {
    const int type = transport == Transport::udp ? SOCK_DGRAM : SOCK_STREAM;
    UniqueFd fd(::socket(v6 ? AF_INET6 : AF_INET, type | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    if (!fd) return errno_error(errno, "failed to open a socket");
    return fd;
  }
};

// `Protocol` is asio::ip::tcp or asio::ip::udp.
template <class Protocol>
Protocol in_family(bool v6) {
  return v6 ? Protocol::v6() : Protocol::v4();
}

}  // namespace skiff::localcluster
