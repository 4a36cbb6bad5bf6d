#include "localcluster/egress.hpp"

#include <linux/netfilter_ipv4.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include "skiff/linux/resolv_conf.hpp"
#include "skiff/linux/system.hpp"

namespace skiff::app {
namespace {

using asio::ip::tcp;
using asio::ip::udp;

constexpr std::uint16_t kDnsPort = 53;
constexpr std::size_t kMaxQueries = 1000;  // on their way at a time; more are lost, as in a flood

// Returns the host's resolvers, including loopback ones that clusters cannot reach directly.
std::vector<asio::ip::address> resolvers() {
  std::string text;
  if (sys::real_system().read_file("/etc/resolv.conf", text) < 0) return {};
  std::vector<asio::ip::address> out;
  for (const std::string& server : sys::parse_resolv_conf(text).servers) {
    boost::system::error_code ec;
    const auto address = asio::ip::make_address(server, ec);
    if (!ec) out.push_back(address);
  }
  return out;
}

// Returns the connection's original destination, before it was redirected here.
std::optional<tcp::endpoint> wanted_by(TcpSocket& socket) {
  sockaddr_in in{};
  socklen_t size = sizeof in;
  if (::getsockopt(socket.native_handle(), SOL_IP, SO_ORIGINAL_DST, &in, &size) != 0) {
    return std::nullopt;
  }
  const asio::ip::address_v4 address(ntohl(in.sin_addr.s_addr));
  if (address.is_loopback()) return std::nullopt;  // this machine's own affairs
  return tcp::endpoint(address, ntohs(in.sin_port));
}

}  // namespace

EgressProxy::EgressProxy(Env env, const InitClient& inside)
    : env_(env),
      connections_(env.executor, tcp::v4(), inside.outbound()),
      tcp_queries_(env.executor, tcp::v4(), inside.dns_stream()),
      questions_(env.executor, udp::v4(), inside.dns_packets()),
      tasks_(env.executor) {}
EgressProxy::~EgressProxy() = default;

void EgressProxy::start() {
  tasks_.spawn("connections out", accept(&connections_, false));
  tasks_.spawn("long DNS questions", accept(&tcp_queries_, true));
  tasks_.spawn("DNS questions", serve_dns());
}

Task<void> EgressProxy::stop() {
  stopping_ = true;
  tasks_.cancel();
  co_await tasks_.join();
}

Task<void> EgressProxy::accept(tcp::acceptor* listener, bool questions) {
  for (;;) {
    boost::system::error_code ec;
    TcpSocket socket =
        co_await listener->async_accept(asio::redirect_error(asio::use_awaitable, ec));
    if (ec == asio::error::operation_aborted || stopping_) co_return;
    if (ec) {  // too many open files: some will close
      co_await env_.clock->sleep_for(100ms);
      continue;
    }
    auto to = wanted_by(socket);
    if (questions) {
      const auto servers = resolvers();
      to = servers.empty() ? std::nullopt : std::optional(tcp::endpoint(servers[0], kDnsPort));
    }
    if (to) tasks_.spawn("connection out", forward_outbound(std::move(socket), *to));
  }
}

Task<void> EgressProxy::forward_outbound(TcpSocket inside, tcp::endpoint to) {
  TcpSocket outside(env_.executor);
  boost::system::error_code ec;
  co_await outside.async_connect(to, asio::redirect_error(asio::use_awaitable, ec));
  if (!ec && !stopping_) {
    relay(tasks_, std::move(inside), std::move(outside));
    co_return;
  }
  // The connection is already accepted, so report the failure with a TCP reset.
  inside.set_option(asio::socket_base::linger(true, 0), ec);
}

Task<void> EgressProxy::serve_dns() {
  constexpr std::size_t kMax = 4096;
  std::string buffer(kMax, '\0');
  for (;;) {
    udp::endpoint from;
    boost::system::error_code ec;
    const std::size_t n = co_await questions_.async_receive_from(
        asio::buffer(buffer), from, asio::redirect_error(asio::use_awaitable, ec));
    if (ec == asio::error::operation_aborted) co_return;
    if (ec || tasks_.size() > kMaxQueries) continue;
    tasks_.spawn("DNS question", forward_query(buffer.substr(0, n), from));
  }
}

Task<void> EgressProxy::forward_query(std::string query, udp::endpoint from) {
  constexpr Duration kTimeout = 2s;
  for (const auto& server : resolvers()) {
    const udp::endpoint to(server, kDnsPort);
    udp::socket socket(env_.executor, to.protocol());
    boost::system::error_code ec;
    socket.connect(to, ec);
    if (!ec) socket.send(asio::buffer(query), 0, ec);
    if (ec) continue;
    auto response = [](udp::socket* s) -> Task<std::string> {
      std::string text(64 * 1024, '\0');
      boost::system::error_code failed;
      const std::size_t n = co_await s->async_receive(
          asio::buffer(text), asio::redirect_error(asio::use_awaitable, failed));
      text.resize(failed ? 0 : n);
      co_return text;
    };
    Task<std::string> waiting = response(&socket);
    const auto text = co_await race_for(std::move(waiting), env_.clock->sleep_for(kTimeout));
    if (!text || text->empty()) continue;
    questions_.send_to(asio::buffer(*text), from, 0, ec);
    co_return;
  }
}

}  // namespace skiff::app
