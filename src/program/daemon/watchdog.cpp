#include "skiff/program/daemon/watchdog.hpp"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "skiff/lib/base/crash_report.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/memory_limit.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/crash_history.hpp"

namespace skiff::daemon {
namespace {

Result<void> add_systemd_keep_alive(Watchdog::Options& options) {
  const auto period = parse_integer(cmdutil::getenv_or_empty("WATCHDOG_USEC"));
  const auto pid = parse_integer(cmdutil::getenv_or_empty("WATCHDOG_PID"));
  const std::string path = cmdutil::getenv_or_empty("NOTIFY_SOCKET");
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

Result<Watchdog::Options> watchdog_options() {
  Watchdog::Options options;
  if (const auto text = cmdutil::getenv_or_empty("SKIFF_WATCHDOG_SECONDS"); !text.empty()) {
    const auto seconds = parse_integer<std::uint16_t>(text);
    if (!seconds) return bad_request("SKIFF_WATCHDOG_SECONDS: expected a number from 0 to 65535");
    options.timeout = std::chrono::seconds(*seconds);
  }
  SKIFF_CHECK(add_systemd_keep_alive(options));
  return options;
}

}  // namespace

std::unique_ptr<Watchdog> start_watchdog(const std::string& data_dir) {
  install_crash_handler(CrashHistory(data_dir).latest_report_path(), SKIFF_VERSION);
  auto options = watchdog_options();
  if (options) options->memory_limit = sys::MemoryLimitReader();
  if (options) return std::make_unique<Watchdog>(std::move(*options));
  print_err("skiff: {}\n", options.error().message);
  return nullptr;
}

}  // namespace skiff::daemon
