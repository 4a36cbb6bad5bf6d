#include "upstream.hpp"

#include <net/if.h>

#include <algorithm>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/ip/udp.hpp>

#include "skiff/lib/base/text.hpp"
#include "skiff/node/dns/framing.hpp"

namespace skiff::dns {
namespace {

using boost::system::error_code;

// Stub resolvers wait 5 s, and then once more. The last server gets both periods, because it may
// itself be waiting for a silent one, as the supervisor of a local cluster does.
constexpr Duration kTimeout = 4s, kLastTimeout = 10s;
constexpr Duration kSilentTimeout = 1500ms;
constexpr std::size_t kMaxAttempts = 3;

Error socket_error(const error_code& ec) { return {Code::unavailable, "DNS: " + ec.message()}; }

// As in glibc's resolver.
bool asks_for_next_server(Rcode rcode) {
  return rcode == Rcode::server_failure || rcode == Rcode::refused ||
         rcode == Rcode::not_implemented;
}

// Datagrams can be spoofed, so accept only a response that matches the query.
bool matches_query(const Message& m, const QueryKey& key, std::uint16_t id) {
  return m.response && m.id == id && m.question.type == key.question.type &&
         m.question.klass == key.question.klass && iequals(m.question.name, key.question.name);
}

// Each query uses a new socket, so that its source port is unpredictable (RFC 5452).
Task<Result<Message>> query_udp(Executor executor, Nameserver server, std::string packet,
                                QueryKey key, std::uint16_t id) {
  asio::ip::udp::socket socket(executor);
  const asio::ip::udp::endpoint to = endpoint_of(server);
  error_code ec;
  socket.open(to.protocol(), ec);
  if (!ec) socket.connect(to, ec);
  if (!ec) socket.send(asio::buffer(packet), 0, ec);
  std::string received(4096, '\0');
  while (!ec) {
    const std::size_t n = co_await socket.async_receive(asio::buffer(received), error_into(ec));
    if (ec) break;
    auto message = parse_message(std::string_view(received).substr(0, n));
    if (message && matches_query(*message, key, id)) co_return std::move(*message);
  }
  co_return socket_error(ec);
}

Task<Result<Message>> query_tcp(Executor executor, Nameserver server, std::string packet,
                                QueryKey key, std::uint16_t id) {
  asio::ip::tcp::socket socket(executor);
  error_code ec;
  const asio::ip::tcp::endpoint to(address_of(server), server.port);
  co_await socket.async_connect(to, error_into(ec));
  if (ec) co_return socket_error(ec);
  std::string received;
  if (co_await write_framed(&socket, std::move(packet)))
    received = co_await read_framed(&socket, kMaxMessage);
  SKIFF_CO_TRY(auto message, parse_message(received));
  if (!matches_query(message, key, id)) {
    co_return unavailable("DNS: the response does not match the query");
  }
  co_return std::move(message);
}

}  // namespace

asio::ip::address address_of(const Nameserver& server) {
  if (server.address.v6) return asio::ip::address_v6(server.address.bytes, server.zone);
  return asio::ip::address_v4(server.address.v4_value());
}

std::vector<Nameserver> nameservers_of(const sys::ResolvConf& conf) {
  std::vector<Nameserver> servers;
  for (std::string_view text : conf.servers) {
    const auto address = netlink::IpAddress::parse(next_token(text, '%'));
    if (!address) continue;
    const unsigned named = text.empty() ? 0 : ::if_nametoindex(std::string(text).c_str());
    servers.push_back({*address, 53, parse_integer<unsigned>(text).value_or(named)});
  }
  return servers;
}

std::optional<std::vector<Nameserver>> read_nameservers(
    const std::string& resolv_conf, const std::vector<netlink::IpAddress>& own_addresses) {
  const sys::ResolvConf conf =
      resolv_conf.empty() ? sys::read_resolv_conf() : sys::read_resolv_conf(resolv_conf);
  if (conf.servers.empty()) return std::nullopt;
  std::vector<Nameserver> servers = nameservers_of(conf);
  std::erase_if(servers, [&](const Nameserver& server) {
    return std::ranges::count(own_addresses, server.address) != 0;
  });
  return servers;
}

std::vector<Upstream::Attempt> Upstream::plan_attempts(std::span<const Nameserver> servers,
                                                       std::string_view packet) {
  std::vector<Attempt> attempts, silent;
  for (const Nameserver& server : servers.first(std::min(servers.size(), kMaxAttempts))) {
    if (silent_.check(server, packet)) {
      silent.push_back({server, kSilentTimeout});
    } else {
      attempts.push_back({server, kTimeout});
    }
  }
  if (!attempts.empty()) attempts.back().timeout = kLastTimeout;
  std::ranges::copy(silent, std::back_inserter(attempts));
  return attempts;
}

Task<Result<Message>> Upstream::query_server(Attempt attempt, std::string packet, QueryKey key,
                                             std::uint16_t id) {
  const Nameserver& server = attempt.server;
  const TimePoint sent = env_.clock->now();
  Result<Message> answer = co_await with_timeout(*env_.clock, attempt.timeout, "DNS",
                                                 query_udp(env_.executor, server, packet, key, id));
  if (answer) silent_.record_response(server);
  if (!answer && env_.clock->now() - sent >= kSilentTimeout) silent_.record_silence(server, sent);
  if (!answer || !answer->truncated) co_return answer;
  Result<Message> complete = co_await with_timeout(
      *env_.clock, kTimeout, "DNS", query_tcp(env_.executor, server, packet, key, id));
  co_return complete ? std::move(complete) : std::move(answer);  // else the truncated response
}

Task<Result<Message>> Upstream::exchange(QueryKey key) {
  Message query;
  query.id = static_cast<std::uint16_t>(env_.random->next());
  query.recursion_desired = true;
  query.checking_disabled = key.checking_disabled;
  query.question = key.question;
  query.edns = Edns{kEdnsUdpSize, 0, key.dnssec_ok};
  const std::string packet = encode(query);
  const std::vector<Nameserver>* stub = settings_.stub_for(key.question.name);
  const std::vector<Nameserver> servers = stub != nullptr             ? *stub
                                          : settings_.servers.empty() ? host_servers_
                                                                      : settings_.servers;
  const bool from_resolv_conf = servers == host_servers_;
  Result<Message> answer = unavailable("DNS: no upstream server is configured");
  for (const Attempt& attempt : plan_attempts(servers, packet)) {
    Result<Message> result = co_await query_server(attempt, packet, key, query.id);
    if (result || !answer) answer = std::move(result);
    if (answer && !asks_for_next_server(answer->rcode)) break;
  }
  if (from_resolv_conf && !answer) on_failure_();
  co_return answer;
}

}  // namespace skiff::dns
