#include "userspace/frontend_socket.hpp"

#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>

namespace skiff::proxy {
namespace {

constexpr int kBacklog = 4096;

Result<void> set(int fd, int level, int option, int value) {
  if (::setsockopt(fd, level, option, &value, sizeof value) == 0) return {};
  return errno_error(errno, "failed to prepare a socket");
}

Result<void> prepare(int fd, const FrontendKey& key) {
  SKIFF_CHECK(set(fd, SOL_SOCKET, SO_REUSEADDR, 1));
  SKIFF_CHECK(set(fd, SOL_SOCKET, SO_REUSEPORT, 1));
  if (key.v6) SKIFF_CHECK(set(fd, IPPROTO_IPV6, IPV6_V6ONLY, 1));
  if (key.protocol != Protocol::udp) return {};
  // Replies must use the request's destination address as their source.
  return key.v6 ? set(fd, IPPROTO_IPV6, IPV6_RECVPKTINFO, 1) : set(fd, IPPROTO_IP, IP_PKTINFO, 1);
}

}  // namespace

Result<void> set_filter(int fd, const std::vector<sock_filter>& filter) {
  if (filter.empty()) {
    const int none = 0;
    const bool done =
        ::setsockopt(fd, SOL_SOCKET, SO_DETACH_FILTER, &none, sizeof none) == 0 || errno == ENOENT;
    return done ? Result<void>() : errno_error(errno, "failed to remove a socket's filter");
  }
  std::vector<sock_filter> program = filter;
  const sock_fprog given{static_cast<unsigned short>(program.size()), program.data()};
  if (::setsockopt(fd, SOL_SOCKET, SO_ATTACH_FILTER, &given, sizeof given) == 0) return {};
  return errno_error(errno, "failed to attach the source address filter");
}

Result<int> open_frontend(const FrontendKey& key, const std::vector<sock_filter>& filter) {
  const bool tcp = key.protocol == Protocol::tcp;
  if (!tcp && key.protocol != Protocol::udp) {
    return Error{Code::unavailable, "SCTP needs nftables"};
  }
  const int kind = (tcp ? SOCK_STREAM : SOCK_DGRAM) | SOCK_CLOEXEC | SOCK_NONBLOCK;
  const int fd = ::socket(key.v6 ? AF_INET6 : AF_INET, kind, 0);
  if (fd < 0) return errno_error(errno, "failed to open a socket");
  IpAddress wildcard;
  wildcard.v6 = key.v6;
  const SocketAddress where = socket_address({key.address.value_or(wildcard), key.port});
  Result<void> done = prepare(fd, key);
  if (done) done = set_filter(fd, filter);
  if (done && ::bind(fd, where.data(), static_cast<socklen_t>(where.size())) != 0) {
    done = errno == EADDRINUSE
               ? Result<void>(Error{Code::conflict, "the port is in use by another program"})
               : Result<void>(errno_error(errno, "listening"));
  }
  if (done && tcp && ::listen(fd, kBacklog) != 0) done = errno_error(errno, "listening");
  if (done) return fd;
  ::close(fd);
  return done.error();
}

}  // namespace skiff::proxy
