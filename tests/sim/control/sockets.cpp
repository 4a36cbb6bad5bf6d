#include "sockets.hpp"

#include <arpa/inet.h>
#include <poll.h>
#include <sys/un.h>
#include <unistd.h>

#include <cstring>
#include <filesystem>
#include <map>
#include <optional>

extern "C" {
int __real_socket(int domain, int type, int protocol);
int __real_bind(int fd, const sockaddr* address, socklen_t size);
int __real_connect(int fd, const sockaddr* address, socklen_t size);
int __real_getsockname(int fd, sockaddr* address, socklen_t* size);
int __real_getpeername(int fd, sockaddr* address, socklen_t* size);
}

namespace skiff::sim {
namespace {

// A Unix socket address. All state of a socket is in its name, so close() needs no hook.
struct Name {
  sa_family_t family = AF_UNIX;
  char abstract[2] = {'\0', 's'};
  pid_t process = ::getpid();  // runs are separate processes
  sockaddr_in local{};
  in_addr dialed{};          // of a client: the address before translation
  std::uint32_t serial = 0;  // of a client: makes the name unique

  const sockaddr* get() const { return reinterpret_cast<const sockaddr*>(this); }
};
static_assert(std::has_unique_object_representations_v<Name>);

std::map<std::string, Route> routes;
std::uint32_t last_serial = 0;

std::string text_of(in_addr address) {
  char text[INET_ADDRSTRLEN] = "";
  return ::inet_ntop(AF_INET, &address, text, sizeof text);
}

bool matches(const std::string& prefix, const std::string& address) {
  return prefix.ends_with('.') ? address.starts_with(prefix) : address == prefix;
}

Name name_for(in_addr address, in_port_t port) {
  Name name;
  name.local.sin_family = AF_INET;
  name.local.sin_addr = address;
  name.local.sin_port = port;
  return name;
}

in_port_t next_port() { return htons(static_cast<std::uint16_t>(32768 + ++last_serial % 32768)); }

// Returns nothing for other kinds of socket.
std::optional<Name> read_name(int fd, decltype(__real_getsockname)* get) {
  Name name;
  socklen_t size = sizeof name;
  if (get(fd, reinterpret_cast<sockaddr*>(&name), &size) != 0) return std::nullopt;
  const bool ours = size == sizeof name && name.family == AF_UNIX && name.abstract[0] == '\0';
  return ours ? std::optional(name) : std::nullopt;
}

int socket_option(int fd, int option) {
  int value = 0;
  socklen_t size = sizeof value;
  ::getsockopt(fd, SOL_SOCKET, option, &value, &size);
  return value;
}

const sockaddr_in* tcp_address(int fd, const sockaddr* address) {
  const bool tcp = address->sa_family == AF_INET && socket_option(fd, SO_DOMAIN) == AF_UNIX;
  return tcp ? reinterpret_cast<const sockaddr_in*>(address) : nullptr;
}

int get_address(int fd, sockaddr* address, socklen_t* size, decltype(__real_getsockname)* get) {
  const std::optional<Name> name = read_name(fd, get);
  if (!name) return get(fd, address, size);
  std::memcpy(address, &name->local, std::min<std::size_t>(*size, sizeof name->local));
  *size = sizeof name->local;
  return 0;
}

}  // namespace

void set_route(const std::string& prefix, Route route) {
  if (std::exchange(routes[prefix], route) == route) return;
  for (const TcpSocket& socket : tcp_sockets()) {
    const Name name = read_name(socket.fd, __real_getsockname).value();
    if (matches(prefix, text_of(name.dialed))) ::shutdown(socket.fd, SHUT_RDWR);
  }
}

std::vector<TcpSocket> tcp_sockets() {
  std::vector<TcpSocket> out;
  for (const auto& entry : std::filesystem::directory_iterator("/proc/self/fd")) {
    const int fd = std::stoi(entry.path().filename());
    const std::optional<Name> name = read_name(fd, __real_getsockname);
    if (!name) continue;
    const bool listening = socket_option(fd, SO_ACCEPTCONN) != 0;
    pollfd closed{fd, POLLRDHUP, 0};
    out.push_back({fd, text_of(name->local.sin_addr), ntohs(name->local.sin_port), listening,
                   !listening && ::poll(&closed, 1, 0) == 0});
  }
  return out;
}

extern "C" {

int __wrap_socket(int domain, int type, int protocol) {
  const bool tcp = domain == AF_INET && (type & ~(SOCK_NONBLOCK | SOCK_CLOEXEC)) == SOCK_STREAM;
  return tcp ? __real_socket(AF_UNIX, type, 0) : __real_socket(domain, type, protocol);
}

int __wrap_bind(int fd, const sockaddr* address, socklen_t size) {
  const sockaddr_in* tcp = tcp_address(fd, address);
  if (tcp == nullptr) return __real_bind(fd, address, size);
  const Name name = name_for(tcp->sin_addr, tcp->sin_port != 0 ? tcp->sin_port : next_port());
  return __real_bind(fd, name.get(), sizeof name);
}

int __wrap_connect(int fd, const sockaddr* address, socklen_t size) {
  const sockaddr_in* tcp = tcp_address(fd, address);
  if (tcp == nullptr) return __real_connect(fd, address, size);
  const std::string dialed = text_of(tcp->sin_addr);
  Route route{dialed, "127.0.0.1"};
  for (const auto& [prefix, candidate] : routes) {
    if (matches(prefix, dialed)) route = candidate;
  }
  if (route.to.empty()) {
    errno = ECONNREFUSED;
    return -1;
  }
  Name source = name_for({::inet_addr(route.from.c_str())}, next_port());
  source.dialed = tcp->sin_addr;
  source.serial = last_serial;
  if (__real_bind(fd, source.get(), sizeof source) != 0) return -1;
  const Name target = name_for({::inet_addr(route.to.c_str())}, tcp->sin_port);
  return __real_connect(fd, target.get(), sizeof target);
}

int __wrap_getsockname(int fd, sockaddr* address, socklen_t* size) {
  return get_address(fd, address, size, __real_getsockname);
}

int __wrap_getpeername(int fd, sockaddr* address, socklen_t* size) {
  return get_address(fd, address, size, __real_getpeername);
}
}

}  // namespace skiff::sim
