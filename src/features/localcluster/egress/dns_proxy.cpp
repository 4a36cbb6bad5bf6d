#include "egress/dns_proxy.hpp"

#include "skiff/lib/base/files.hpp"
#include "skiff/node/dns/framing.hpp"

namespace skiff::localcluster {
namespace {

constexpr std::size_t kMaxQueries = 1000;  // in flight; further ones are dropped
constexpr Duration kDnsIdleTimeout = 10s;

}  // namespace

DnsProxy::DnsProxy(Env env, const EgressSockets& sockets, std::optional<HostNames> names)
    : env_(env),
      names_(std::move(names)),
      relay_(env),
      listener_(env.executor, in_family<asio::ip::tcp>(sockets.v6), sockets.dns_tcp),
      socket_(env.executor, in_family<asio::ip::udp>(sockets.v6), sockets.dns_udp),
      queries_(kMaxQueries, Shares::WhenLargest::refuse) {}

void DnsProxy::start(TaskGroup& tasks) {
  tasks.spawn("DNS over TCP", accept(&tasks));
  tasks.spawn("DNS over UDP", receive_datagrams(&tasks));
}

Task<std::string> DnsProxy::forward(std::string query) {
  // Unlike a node, the supervisor reaches a resolver on the host's loopback interface.
  sys::ResolvConf conf = sys::parse_resolv_conf(files::read_or_empty("/etc/resolv.conf"));
  std::string response = co_await relay_.forward(query, std::move(conf));
  if (!names_) co_return response;
  co_return HostNames::translate(query, std::move(response));
}

Task<void> DnsProxy::receive_datagrams(TaskGroup* tasks) {
  std::string buffer(dns::kMaxQueryBytes, '\0');
  for (;;) {
    asio::ip::udp::endpoint from;
    boost::system::error_code ec;
    const std::size_t n =
        co_await socket_.async_receive_from(asio::buffer(buffer), from, error_into(ec));
    if (ec == asio::error::operation_aborted) co_return;
    if (ec) continue;
    std::string query = buffer.substr(0, n);
    // These answers must not depend on a share, which a silent nameserver can use up.
    if (const auto answer = names_ ? names_->answer(query) : std::nullopt) {
      socket_.send_to(asio::buffer(*answer), from, 0, ec);
    } else if (Shares::Lease lease = queries_.acquire(from.address().to_string())) {
      tasks->spawn("DNS query", answer_datagram(std::move(query), from, std::move(lease)));
    }
  }
}

Task<void> DnsProxy::answer_datagram(std::string query, asio::ip::udp::endpoint from,
                                     Shares::Lease lease) {
  auto response = co_await race_for(forward(query), lease.revoked());
  if (!response || response->empty()) co_return;
  boost::system::error_code ignored;
  socket_.send_to(asio::buffer(dns::fit_datagram(query, std::move(*response))), from, 0, ignored);
}

Task<void> DnsProxy::accept(TaskGroup* tasks) {
  for (;;) {
    boost::system::error_code ec;
    asio::ip::tcp::socket socket(env_.executor);
    asio::ip::tcp::endpoint from;
    co_await listener_.async_accept(socket, from, error_into(ec));
    if (ec == asio::error::operation_aborted) co_return;
    if (ec) {  // too many open files: some will close
      co_await env_.clock->sleep_for(100ms);
    } else if (Shares::Lease lease = queries_.acquire(from.address().to_string())) {
      tasks->spawn("DNS connection", answer_stream(std::move(socket), std::move(lease)));
    }
  }
}

Task<void> DnsProxy::answer_stream(asio::ip::tcp::socket socket, Shares::Lease lease) {
  while (lease) {
    const auto query = co_await race_for(dns::read_framed(&socket, dns::kMaxQueryBytes),
                                         env_.clock->sleep_for(kDnsIdleTimeout));
    if (!query || query->empty()) break;
    std::optional<std::string> response;
    if (names_) response = names_->answer(*query);
    if (!response) response = co_await race_for(forward(*query), lease.revoked());
    if (!response || response->empty()) break;
    const auto written = co_await race_for(dns::write_framed(&socket, std::move(*response)),
                                           env_.clock->sleep_for(kDnsIdleTimeout));
    if (!written || !*written) break;
  }
}

}  // namespace skiff::localcluster
