#include "sockets.hpp"

#include <arpa/inet.h>
#include <fcntl.h>
#include <linux/sockios.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "skiff/lib/base/c_string.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/send_buffer.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/http/error_reasons.hpp"

namespace skiff::http {
namespace {

constexpr int kBacklog = 4096;
constexpr int kMaxUnsentBytes = 128 * 1024;

void set_option(int fd, int level, int name, int value) noexcept {
  ::setsockopt(fd, level, name, &value, sizeof value);
}

// Disables Nagle's algorithm, and detects dead peers within two minutes.
void set_socket_options(int fd) noexcept {
  set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
  set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
  set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, 60);
  set_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, 15);
  set_option(fd, IPPROTO_TCP, TCP_KEEPCNT, 4);
}

// IPv4 clients of an IPv6 socket keep their IPv4 address.
std::string address_text(const Endpoint& endpoint) {
  if (endpoint.address().is_v4()) return endpoint.address().to_string();
  const asio::ip::address_v6 v6(endpoint.address().to_v6().to_bytes());  // without its zone
  return v6.is_v4_mapped() ? asio::ip::make_address_v4(asio::ip::v4_mapped, v6).to_string()
                           : v6.to_string();
}

// `query` is getsockname or getpeername. Empty if it fails, or for a Unix socket.
std::pair<std::string, std::uint16_t> socket_name(int fd,
                                                  int (*query)(int, sockaddr*, socklen_t*)) {
  Endpoint at;
  auto size = static_cast<socklen_t>(at.capacity());
  if (query(fd, at.data(), &size) != 0 || at.data()->sa_family == AF_UNIX) return {};
  return {address_text(at), at.port()};
}

Error listen_error(int number, const std::string& address, std::uint16_t port,
                   const std::string& port_flag) {
  const std::string where = fmt::format("{}:{}", address, port);
  switch (number) {
    case EADDRINUSE:
      return {Code::unavailable, "address already in use: " + where +
                                     ": another program listens there; stop it or choose another "
                                     "port with " +
                                     port_flag};
    case EACCES:
      return {Code::forbidden, "not allowed to listen on " + where +
                                   ": ports below 1024 require root; choose another with " +
                                   port_flag};
    case EADDRNOTAVAIL:
      return {Code::bad_request, "failed to listen on " + where +
                                     ": this machine does not have the address " + address};
    case EAFNOSUPPORT:
      return {Code::bad_request, "failed to listen on " + where + ": this machine has no IPv6"};
    default:
      return errno_error(number, "failed to listen on " + where);
  }
}

}  // namespace

Result<Listener> listen_on(const std::string& address, std::uint16_t port,
                           const std::string& port_flag) {
  if (!is_numeric(address)) {
    return Error{Code::bad_request, "\"" + address + "\" is not a valid IP address to listen on"};
  }
  const Endpoint where(asio::ip::make_address(address), port);
  const int family = where.protocol().family();
  const int fd = ::socket(family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, IPPROTO_TCP);
  if (fd < 0) return listen_error(errno, address, port, port_flag);
  set_option(fd, SOL_SOCKET, SO_REUSEADDR, 1);
  if (family == AF_INET6) set_option(fd, IPPROTO_IPV6, IPV6_V6ONLY, 0);
  if (::bind(fd, where.data(), static_cast<socklen_t>(where.size())) != 0 ||
      ::listen(fd, kBacklog) != 0) {
    const int number = errno;
    ::close(fd);
    return listen_error(number, address, port, port_flag);
  }
  return Listener{fd, addresses_of(fd).local_port};
}

Result<Listener> adopt_listener(int fd) {
  const int flags = ::fcntl(fd, F_GETFL);
  if (flags < 0 || ::fcntl(fd, F_SETFL, flags | O_NONBLOCK) != 0) {
    return errno_error(errno, "failed to listen on the given socket");
  }
  return Listener{fd, addresses_of(fd).local_port};
}

int accept_one(int listener) noexcept {
  const int fd = ::accept4(listener, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
  if (fd < 0) return fd;
  set_socket_options(fd);
  // Otherwise the kernel queues megabytes for each client that does not read.
  set_option(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, kMaxUnsentBytes);
  return fd;
}

std::size_t send_room(int fd) noexcept {
  int unsent = 0;
  if (::ioctl(fd, SIOCOUTQNSD, &unsent) != 0 || unsent >= kMaxUnsentBytes) return 0;
  constexpr std::size_t kFramingShare = 64;  // for the headers of TLS records, frames and chunks
  const auto room = static_cast<std::size_t>(kMaxUnsentBytes - unsent);
  return std::min(room - room / kFramingShare, send_buffer_room(fd));
}

ConnectionInfo addresses_of(int fd) {
  ConnectionInfo info;
  std::tie(info.peer_address, info.peer_port) = socket_name(fd, ::getpeername);
  std::tie(info.local_address, info.local_port) = socket_name(fd, ::getsockname);
  return info;
}

bool is_numeric(const std::string& host) { return IpAddress::parse(host).has_value(); }

Result<std::vector<Endpoint>> resolve(const std::string& host, std::uint16_t port) {
  if (is_numeric(host)) return std::vector{Endpoint(asio::ip::make_address(host), port)};
  SKIFF_TRY(const CString name, CString::from(host, "the host name"));
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  const bool is_localhost = host == "localhost" || host.ends_with(".localhost");
  const std::string service = fmt::to_string(port);
  addrinfo* found = nullptr;
  // The flag saves queries for an IP family that this host lacks. It also hides that family's
  // loopback addresses, which remain reachable.
  int rc = EAI_NONAME;
  if (!is_localhost) {
    hints.ai_flags = AI_ADDRCONFIG;
    rc = ::getaddrinfo(name.c_str(), service.c_str(), &hints, &found);
  }
  if (rc == EAI_NONAME || rc == EAI_NODATA || rc == EAI_ADDRFAMILY) {
    hints.ai_flags = 0;
    rc = ::getaddrinfo(name.c_str(), service.c_str(), &hints, &found);
  }
  // Some hosts leave these names (RFC 6761) to an NSS module, which a static binary cannot load.
  if (rc != 0 && is_localhost) return resolve("127.0.0.1", port);
  if (rc != 0) {
    const ErrorReason reason = rc == EAI_NONAME || rc == EAI_NODATA ? kNoSuchHost : ErrorReason();
    return make_error(Code::unavailable, reason,
                      "failed to resolve \"" + host + "\": " + ::gai_strerror(rc));
  }
  std::vector<Endpoint> endpoints;
  for (const addrinfo* i = found; i != nullptr; i = i->ai_next) {
    Endpoint& to = endpoints.emplace_back();
    std::memcpy(to.data(), i->ai_addr, std::min<std::size_t>(i->ai_addrlen, to.capacity()));
  }
  ::freeaddrinfo(found);
  return endpoints;
}

Result<int> start_connect(const Endpoint& endpoint) {
  UniqueFd fd(::socket(endpoint.protocol().family(), SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC,
                       IPPROTO_TCP));
  if (!fd) return errno_error(errno, "failed to open a socket");
  set_socket_options(fd.get());
  const auto size = static_cast<socklen_t>(endpoint.size());
  if (::connect(fd.get(), endpoint.data(), size) == 0 || errno == EINPROGRESS) return fd.release();
  return connect_failure(errno, endpoint);
}

Error connect_failure(int number, const Endpoint& endpoint) {
  Error error = errno_error(
      number, "failed to connect to " + join_host_port(address_text(endpoint), endpoint.port()));
  error.code = Code::unavailable;
  return error;
}

int connect_error(int fd) noexcept {
  int number = 0;
  socklen_t size = sizeof number;
  return ::getsockopt(fd, SOL_SOCKET, SO_ERROR, &number, &size) == 0 ? number : errno;
}

bool is_stale(int fd) noexcept {
  char byte = 0;
  return ::recv(fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT) >= 0 ||
         (errno != EAGAIN && errno != EWOULDBLOCK);
}

}  // namespace skiff::http
