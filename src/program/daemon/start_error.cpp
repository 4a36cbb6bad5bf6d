#include "skiff/program/daemon/start_error.hpp"

#include <fmt/format.h>
#include <sys/socket.h>
#include <unistd.h>

#include <boost/asio/ip/tcp.hpp>
#include <cerrno>
#include <csignal>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log_queue.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/http/proxy.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"

namespace skiff::daemon {
namespace {

constexpr const char* kStartFailed = "skiff failed to start on this machine: ";

}  // namespace

std::string start_error_path(const std::string& data_dir) {
  return runtime_state_dir(cmdutil::normal_path(data_dir)) + ".error";
}

void report_start(const std::string& data_dir, const Result<void>& outcome) {
  const std::string path = start_error_path(data_dir);
  if (outcome) {
    ::unlink(path.c_str());
    return;
  }
  log::flush();
  print_err("skiff: {}\n", outcome.error().message);
  // Without root, the file is in the data directory, which a failed start must not create.
  if (!cmdutil::path_exists(data_dir) && ::geteuid() != 0) return;
  (void)files::write_private(path, kStartFailed + outcome.error().message);
}

JoinWait::~JoinWait() {
  if (!cause_.empty()) ::unlink(start_error_path(data_dir_).c_str());
}

void JoinWait::report(const std::string& cause) {
  if (std::exchange(cause_, cause) == cause) return;
  // A server that is not verified yet may have chosen the text, which must not control a terminal.
  std::string text = "this machine is waiting to join its cluster: " + cause;
  std::erase_if(text, [](char c) { return c < ' ' || c == '\x7f'; });
  (void)files::write_private(start_error_path(data_dir_), fmt::format("{} {}", ::getpid(), text));
}

void JoinWait::report_unreachable(const std::string& server, const Error& error) {
  report(error.message + unreachable_advice(server, error));
}

std::string unreachable_advice(const std::string& server, const Error& error) {
  const auto url = http::Url::parse(server);
  if (!url) return "";
  if (error.reason == http::kProxyConnectFailed)
    return "; check HTTPS_PROXY, or add " + url->host + " to NO_PROXY";
  if (error.reason == ErrorReason::from_errno(ECONNREFUSED))
    return "; check that skiff is running on " + url->host;
  // ufw drops packets, and firewalld answers with an ICMP error.
  if (error.code != Code::timeout && error.reason != ErrorReason::from_errno(EHOSTUNREACH))
    return "";
  return fmt::format(
      "; if {0} is up, its firewall may block the port: there, run \"ufw allow {1}/tcp\" or "
      "\"firewall-cmd --permanent --add-port={1}/tcp && firewall-cmd --reload\"",
      url->host, url->port);
}

std::string last_start_error(const std::string& data_dir) {
  const std::string text = files::read_or_empty(start_error_path(data_dir));
  // The record of a wait begins with a process ID, because a killed process leaves it behind.
  std::string_view rest = text;
  const std::optional<int> pid = parse_integer<int>(next_token(rest, ' '));
  if (!pid) return text;
  return ::kill(*pid, 0) == 0 || errno == EPERM ? std::string(rest) : "";
}

bool has_failed_start(const std::string& data_dir) {
  return last_start_error(data_dir).starts_with(kStartFailed);
}

Result<void> check_port_is_free(const IpAddress& address, std::uint16_t port,
                                std::string_view flag) {
  const boost::asio::ip::tcp::endpoint at(boost::asio::ip::make_address(address.to_string()), port);
  const UniqueFd probe(::socket(at.protocol().family(), SOCK_STREAM | SOCK_CLOEXEC, 0));
  const int on = 1;
  ::setsockopt(probe.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (::bind(probe.get(), at.data(), static_cast<socklen_t>(at.size())) == 0 ||
      errno != EADDRINUSE) {
    return {};
  }
  return Error{Code::conflict,
               fmt::format("address already in use: {}:{}; stop the other program, or use {}",
                           address.to_string(), port, flag)};
}

}  // namespace skiff::daemon
