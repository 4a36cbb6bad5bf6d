#include "network_fixture.hpp"

#include <arpa/inet.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <sched.h>
#include <sys/socket.h>
#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <cerrno>

#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/linux/nftables.hpp"

namespace skiff::lab {
namespace {

// IPv4 addresses as IPv6 has them (::ffff:10.42.0.2), so that one socket serves both.
sockaddr_in6 address_of(const std::string& address, std::uint16_t port) {
  sockaddr_in6 a{};
  a.sin6_family = AF_INET6;
  a.sin6_port = htons(port);
  const bool v6 = address.find(':') != std::string::npos;
  ::inet_pton(AF_INET6, (v6 ? address : "::ffff:" + address).c_str(), &a.sin6_addr);
  return a;
}

std::string text_of(const sockaddr_in6& a) {
  constexpr std::string_view kMapped = "::ffff:";
  std::array<char, INET6_ADDRSTRLEN> buffer{};
  ::inet_ntop(AF_INET6, &a.sin6_addr, buffer.data(), buffer.size());
  const std::string_view text = buffer.data();
  return std::string(text.starts_with(kMapped) ? text.substr(kMapped.size()) : text);
}

int open_socket(int kind) {
  const int fd = ::socket(AF_INET6, kind | SOCK_CLOEXEC, 0);
  const int off = 0;
  ::setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off);
  return fd;
}

thread_local World* current_world = nullptr;

bool wait_for(int fd, short what, int milliseconds) {
  pollfd p{fd, what, 0};
  if (current_world == nullptr) return ::poll(&p, 1, milliseconds) == 1;
  const TimePoint end = current_world->clock.now() + std::chrono::milliseconds(milliseconds);
  do {
    current_world->io.restart();
    current_world->io.run_for(std::chrono::microseconds(200));
    if (::poll(&p, 1, 0) == 1) return true;
  } while (current_world->clock.now() < end);
  return false;
}

Answer parse(std::string_view text) {
  const auto space = text.find(' ');
  if (space == std::string_view::npos) return {"", "", EPROTO};
  return {std::string(text.substr(0, space)), std::string(text.substr(space + 1)), 0};
}

int current_namespace() { return ::open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC); }

}  // namespace

std::string skip_reason() {
  if (::geteuid() != 0) return "needs root";
  auto socket = netlink::open_socket(netlink::Protocol::netfilter);
  if (!socket) return socket.error().message;
  int able = 0;
  std::thread([&] { able = ::unshare(CLONE_NEWNET) == 0 ? 0 : errno; }).join();
  return able == 0 ? "" : "can not make network namespaces";
}

Namespace Namespace::enter_fresh() {
  REQUIRE(::unshare(CLONE_NEWNET) == 0);
  auto route = netlink::Route::open();
  REQUIRE(route.has_value());
  netlink::LinkChange up;
  up.up = true;
  REQUIRE(route->change_link(1, up).has_value());
  const auto usable = [] {
    auto socket = netlink::open_socket(netlink::Protocol::netfilter);
    return socket ? nft::probe(**socket) : Result<void>(socket.error());
  }();
  if (!usable) SKIP(usable.error().message);
  return Namespace(current_namespace());
}

Namespace Namespace::make() {
  int fd = -1;
  std::thread([&] {
    if (::unshare(CLONE_NEWNET) == 0) fd = current_namespace();
  }).join();
  REQUIRE(fd >= 0);
  return Namespace(fd);
}

Namespace::~Namespace() {
  if (fd_ >= 0) ::close(fd_);
}

std::string Namespace::path() const { return fmt::format("/proc/self/fd/{}", fd_); }

void Namespace::run(const std::function<void()>& function) const {
  std::thread([&] {
    if (::setns(fd_, CLONE_NEWNET) == 0) function();
  }).join();
}

Server::Server(const Namespace& where, std::string name, std::uint16_t port)
    : name_(std::move(name)) {
  where.run([&] {
    tcp_ = open_socket(SOCK_STREAM);
    udp_ = open_socket(SOCK_DGRAM);
  });
  const auto any = address_of("::", port);
  REQUIRE(::bind(tcp_, reinterpret_cast<const sockaddr*>(&any), sizeof any) == 0);
  REQUIRE(::bind(udp_, reinterpret_cast<const sockaddr*>(&any), sizeof any) == 0);
  REQUIRE(::listen(tcp_, 128) == 0);
  thread_ = std::thread([this] { serve(); });
}

Server::~Server() {
  stopped_ = true;
  thread_.join();
  ::close(tcp_);
  ::close(udp_);
}

void Server::serve() {
  while (!stopped_) {
    pollfd fds[2] = {{tcp_, POLLIN, 0}, {udp_, POLLIN, 0}};
    if (::poll(fds, 2, 20) <= 0) continue;
    sockaddr_in6 peer{};
    socklen_t size = sizeof peer;
    if ((fds[0].revents & POLLIN) != 0) {
      const int fd = ::accept4(tcp_, reinterpret_cast<sockaddr*>(&peer), &size, SOCK_CLOEXEC);
      if (fd < 0) continue;
      const std::string text = name_ + " " + text_of(peer);
      (void)::send(fd, text.data(), text.size(), MSG_NOSIGNAL);
      ::close(fd);
    }
    if ((fds[1].revents & POLLIN) != 0) {
      char byte = 0;
      if (::recvfrom(udp_, &byte, 1, 0, reinterpret_cast<sockaddr*>(&peer), &size) < 0) continue;
      const std::string text = name_ + " " + text_of(peer);
      (void)::sendto(udp_, text.data(), text.size(), 0, reinterpret_cast<sockaddr*>(&peer), size);
    }
  }
}

Answer send_request(const Namespace& from, const std::string& address, std::uint16_t port,
                    int milliseconds) {
  int fd = -1;
  from.run([&] { fd = open_socket(SOCK_STREAM | SOCK_NONBLOCK); });
  const auto to = address_of(address, port);
  Answer response;
  response.error = ETIMEDOUT;
  std::string text;
  if (::connect(fd, reinterpret_cast<const sockaddr*>(&to), sizeof to) != 0 &&
      errno != EINPROGRESS) {
    response.error = errno;
  } else if (wait_for(fd, POLLOUT, milliseconds)) {
    int error = 0;
    socklen_t size = sizeof error;
    ::getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &size);
    response.error = error;
    std::array<char, 256> buffer{};
    while (response.error == 0) {
      if (!wait_for(fd, POLLIN, kAnswerMilliseconds)) {
        response.error = ETIMEDOUT;
        break;
      }
      const ssize_t n = ::recv(fd, buffer.data(), buffer.size(), 0);
      if (n < 0) response.error = errno;
      if (n <= 0) break;
      text.append(buffer.data(), static_cast<std::size_t>(n));
    }
    if (response.error == 0) response = parse(text);
  }
  ::close(fd);
  return response;
}

UdpClient::UdpClient(const Namespace& from) {
  from.run([&] { fd_ = open_socket(SOCK_DGRAM); });
}
UdpClient::~UdpClient() { ::close(fd_); }

Answer UdpClient::send_request(const std::string& address, std::uint16_t port, int milliseconds) {
  const auto to = address_of(address, port);
  if (::sendto(fd_, "?", 1, 0, reinterpret_cast<const sockaddr*>(&to), sizeof to) < 0) {
    return {"", "", errno};
  }
  if (!wait_for(fd_, POLLIN, milliseconds)) return {"", "", ETIMEDOUT};
  std::array<char, 256> buffer{};
  const ssize_t n = ::recv(fd_, buffer.data(), buffer.size(), 0);
  if (n < 0) return {"", "", errno};
  return parse({buffer.data(), static_cast<std::size_t>(n)});
}

UdpFlood::UdpFlood(const Namespace& from, const std::string& address, std::uint16_t port)
    : thread_([this, &from, to = address_of(address, port)](const std::stop_token& token) {
        from.run([&] {
          const int fd = open_socket(SOCK_DGRAM);
          while (!token.stop_requested())
            (void)::sendto(fd, "?", 1, 0, reinterpret_cast<const sockaddr*>(&to), sizeof to);
          answered_ = wait_for(fd, POLLIN, 100);
          ::close(fd);
        });
      }) {}

bool UdpFlood::stop() {
  thread_.request_stop();
  thread_.join();
  return answered_;
}

std::map<std::string, int> count_responses(const Namespace& from, const std::string& address,
                                           std::uint16_t port, int times) {
  std::map<std::string, int> count;
  for (int i = 0; i < times; ++i) {
    const auto response = send_request(from, address, port);
    ++count[response.error == 0 ? response.name : fmt::format("error {}", response.error)];
  }
  return count;
}

World::World() : outer(std::exchange(current_world, this)) {}
World::~World() { current_world = outer; }

void World::join(std::thread& thread) {
  std::atomic<bool> ended = false;
  std::thread waiting([&] {
    thread.join();
    ended = true;
  });
  while (!ended) {
    io.restart();
    io.run_for(std::chrono::milliseconds(1));
  }
  waiting.join();
}

void World::run(Task<void> task) {
  auto wrap = [](Task<void> t) -> Task<bool> {
    co_await std::move(t);
    co_return true;
  };
  run(wrap(std::move(task)));
}

}  // namespace skiff::lab
