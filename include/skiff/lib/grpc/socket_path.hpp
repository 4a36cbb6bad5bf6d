// The address of a Unix socket whose path may exceed the 107 bytes of sockaddr_un.
#pragma once

#include <fcntl.h>
#include <fmt/format.h>

#include <boost/asio/local/stream_protocol.hpp>
#include <string>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::grpc {

struct SocketAddress {
  boost::asio::local::stream_protocol::endpoint endpoint;
  UniqueFd directory;  // a long path is reached through this descriptor, which must stay open
};

inline Result<SocketAddress> socket_address(std::string path) {
  constexpr std::size_t kMaxPath = 107;
  SocketAddress out;
  if (const std::size_t slash = path.rfind('/');
      path.size() > kMaxPath && slash != std::string::npos) {
    out.directory.reset(::open(path.substr(0, slash).c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
    if (!out.directory) return unavailable(errno_error(errno, path).message);
    path = fmt::format("/proc/self/fd/{}{}", out.directory.get(), path.substr(slash));
  }
  if (path.size() > kMaxPath) return bad_request(path + ": the socket name is too long");
  out.endpoint.path(path);
  return out;
}

}  // namespace skiff::grpc
