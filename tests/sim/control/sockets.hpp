// The simulated IPv4 network. The linker redirects socket calls here (tests/sim/CMakeLists.txt),
// and every TCP socket becomes an abstract Unix socket that is named after its address. Unlike TCP,
// it has no timers and delivers data before the call returns, so runs are repeatable. Any address
// can be bound, and nothing listens on the real machine's network.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace skiff::sim {

// What happens to connections to one address, as in a NAT gateway.
struct Route {
  std::string to;    // the address that they arrive at; "": they are refused
  std::string from;  // the source address that the listener sees
  bool operator==(const Route&) const = default;
};

// `prefix` is an address, or the start of one that ends in a dot. If its route changes, existing
// connections to it are reset. Other addresses are reached unchanged, from 127.0.0.1.
void set_route(const std::string& prefix, Route route);

struct TcpSocket {
  int fd = -1;
  std::string address;  // the local one
  std::uint16_t port = 0;
  bool listening = false;
  bool connected = false;  // and not closed by the other end
};
// Returns all that are open and bound.
std::vector<TcpSocket> tcp_sockets();

}  // namespace skiff::sim
