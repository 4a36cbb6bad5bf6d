// The ingress proxy's listening sockets. The node process holds them, so that connections queue
// while the proxy restarts.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::ingress {

class Listeners {
 public:
  explicit Listeners(std::string address) : address_(std::move(address)) {}

  // The listening socket, opened if need be. Code::unavailable when another program has the port.
  Result<int> open(std::uint16_t port);
  bool is_open(std::uint16_t port) const { return sockets_.contains(port); }
  void close(std::uint16_t port) { sockets_.erase(port); }

 private:
  std::string address_;
  std::map<std::uint16_t, UniqueFd> sockets_;
};

}  // namespace skiff::ingress
