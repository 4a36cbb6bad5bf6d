#include "skiff/program/daemon/watchdog_options.hpp"

#include <sys/socket.h>
#include <sys/un.h>

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::daemon {
namespace {

std::string_view environment_variable(const char* name) {
  const char* value = std::getenv(name);
  return value != nullptr ? value : "";
}

Result<void> add_systemd_keep_alive(Watchdog::Options& options) {
  const auto period = parse_integer(environment_variable("WATCHDOG_USEC"));
  const auto pid = parse_integer(environment_variable("WATCHDOG_PID"));
  const std::string_view path = environment_variable("NOTIFY_SOCKET");
  if (!period || *period <= 0 || path.empty() || pid.value_or(::getpid()) != ::getpid()) return {};
  sockaddr_un address{.sun_family = AF_UNIX};
  if (path.size() >= sizeof address.sun_path) return bad_request("NOTIFY_SOCKET is too long");
  path.copy(address.sun_path, path.size());
  if (path.starts_with('@')) address.sun_path[0] = '\0';
  const auto size = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + path.size());
  // Opened now, so that running out of descriptors later does not look like a hang.
  const auto socket = std::make_shared<UniqueFd>(::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  if (!*socket) return errno_error(errno, "failed to create a socket for systemd's watchdog");
  options.keep_alive_period = std::chrono::microseconds(std::min<std::int64_t>(*period / 3, 60e6));
  options.keep_alive = [socket, address, size] {
    constexpr std::string_view kMessage = "WATCHDOG=1";
    ::sendto(socket->get(), kMessage.data(), kMessage.size(), MSG_DONTWAIT | MSG_NOSIGNAL,
             reinterpret_cast<const sockaddr*>(&address), size);
  };
  return {};
}

}  // namespace

Result<Watchdog::Options> watchdog_options() {
  Watchdog::Options options;
  if (const auto text = environment_variable("SKIFF_WATCHDOG_SECONDS"); !text.empty()) {
    const auto seconds = parse_integer<std::uint16_t>(text);
    if (!seconds) return bad_request("SKIFF_WATCHDOG_SECONDS: expected a number from 0 to 65535");
    options.timeout = std::chrono::seconds(*seconds);
  }
  SKIFF_CHECK(add_systemd_keep_alive(options));
  return options;
}

}  // namespace skiff::daemon
