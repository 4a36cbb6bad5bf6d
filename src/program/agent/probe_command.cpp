// `skiff network-probe`: the echo server and the probes that run inside a test pod.
#include <fcntl.h>
#include <fmt/format.h>
#include <netinet/tcp.h>

#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/ip/udp.hpp>
#include <boost/asio/read.hpp>
#include <boost/asio/write.hpp>

#include "skiff/api/codec.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/program/agent/probes.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"

namespace skiff::agent {
namespace {

using asio::ip::tcp;
using asio::ip::udp;
using boost::system::error_code;

// Ends a pod whose node has stopped.
constexpr Duration kEchoLifetime = 5min;
constexpr std::size_t kMaxEchoConnections = 128;
constexpr std::size_t kSmallPayload = 16, kMaxPayload = 64 * 1024;
constexpr Duration kProbeTick = 20ms, kDatagramInterval = 250ms;

Task<void> echo_stream(tcp::socket socket) {
  std::string buffer(kMaxPayload, '\0');
  for (error_code ec; !ec;) {
    const std::size_t size = co_await socket.async_read_some(asio::buffer(buffer), error_into(ec));
    if (!ec) co_await asio::async_write(socket, asio::buffer(buffer, size), error_into(ec));
  }
}

Task<void> echo_streams(tcp::acceptor* acceptor, TaskGroup* connections) {
  for (;;) {
    error_code ec;
    tcp::socket socket(connections->executor());
    co_await acceptor->async_accept(socket, error_into(ec));
    if (ec || connections->size() >= kMaxEchoConnections) continue;
    connections->spawn("echo", echo_stream(std::move(socket)));
  }
}

Task<void> echo_datagrams(udp::socket* socket) {
  std::string buffer(kSmallPayload, '\0');
  for (;;) {
    error_code ec;
    udp::endpoint sender;
    const std::size_t size =
        co_await socket->async_receive_from(asio::buffer(buffer), sender, error_into(ec));
    // A forged sender must not make two test pods answer each other.
    if (!ec && sender.port() != kEchoPort)
      socket->send_to(asio::buffer(buffer, size), sender, 0, ec);
  }
}

// For both IP families, if the kernel has IPv6.
template <class Socket>
error_code bind_echo_port(Socket& socket) {
  using Protocol = typename Socket::protocol_type;
  error_code ec;
  socket.open(Protocol::v6(), ec);
  const Protocol protocol = ec ? Protocol::v4() : Protocol::v6();
  if (ec) socket.open(protocol, ec);
  if (!ec) socket.bind(typename Protocol::endpoint(protocol, kEchoPort), ec);
  return ec;
}

Task<Result<void>> serve_echo(Env env) {
  udp::socket datagrams(env.executor);
  tcp::acceptor acceptor(env.executor);
  error_code ec = bind_echo_port(datagrams);
  if (!ec) ec = bind_echo_port(acceptor);
  if (!ec) acceptor.listen(asio::socket_base::max_listen_connections, ec);
  if (ec) co_return unavailable("failed to listen: " + ec.message());
  TaskGroup tasks(env.executor);
  tasks.spawn("TCP echo", echo_streams(&acceptor, &tasks));
  tasks.spawn("UDP echo", echo_datagrams(&datagrams));
  co_await env.clock->sleep_for(kEchoLifetime);
  co_await tasks.cancel_and_join();
  co_return Result<void>();
}

// RFC 1035, section 4.1.
std::string dns_query(const std::string& id, std::string_view name, bool v6) {
  constexpr char kHeaderAfterId[] = {1, 0, 0, 1, 0, 0, 0, 0, 0, 0};  // recursive, one question
  constexpr char kTypeA = 1, kTypeAaaa = 28, kClassInternet = 1;
  std::string query = id + std::string(kHeaderAfterId, sizeof kHeaderAfterId);
  for (const std::string_view label : split_nonempty(name, ".")) {
    query.append(1, static_cast<char>(label.size())).append(label);
  }
  return query + std::string{0, 0, v6 ? kTypeAaaa : kTypeA, 0, kClassInternet};
}

// Runs one probe. An attempt may hang at any step, so result_ always holds what to report if the
// time runs out there.
class Prober {
 public:
  Prober(Env env, const ProbeRequest& request, const Probe& probe, ProbeResult& result)
      : env_(env),
        request_(request),
        probe_(probe),
        result_(result),
        address_(asio::ip::make_address(probe.address.to_string())) {}

  Task<void> run() { return race(repeat(), wait_for_timeout()); }

 private:
  // Counts short sleeps, so that time in which this process gets no CPU does not count.
  Task<void> wait_for_timeout() {
    for (Duration waited{}; waited < request_.timeout; waited += kProbeTick) {
      co_await env_.clock->sleep_for(kProbeTick);
    }
  }

  Task<void> repeat() {
    result_.error = "no answer";
    for (Backoff backoff(2ms, kDatagramInterval);;) {
      const Result<void> done = co_await attempt();
      // After the timeout, this throws before the result is overwritten.
      co_await yield();
      if (done) break;
      result_.error = done.error().message;
      if (result_.outcome == ProbeResult::Outcome::refused) co_return;
      co_await env_.clock->sleep_for(backoff.next());
    }
    result_ = {ProbeResult::Outcome::passed, ""};
  }

  Task<Result<void>> attempt() {
    switch (probe_.kind) {
      case Probe::Kind::tcp_echo:
        return tcp_echo();
      case Probe::Kind::udp_echo:
        return udp_echo();
      case Probe::Kind::udp_dns:
      case Probe::Kind::tcp_dns:
        return resolve();
      case Probe::Kind::api_server:
        return call_api_server();
      case Probe::Kind::outside_dns:
        return resolve_outside_name();
      case Probe::Kind::tcp_port:
      case Probe::Kind::tcp_host:
        return connect_only();
      case Probe::Kind::http:
      case Probe::Kind::tls:
        break;
    }
    return send_malformed_request();
  }

  Task<Result<tcp::socket>> connect() {
    error_code ec;
    tcp::socket socket(env_.executor);
    const tcp::endpoint endpoint(address_, probe_.port);
    co_await socket.async_connect(endpoint, error_into(ec));
    if (ec) co_return unavailable(lower(ec.message()));
    co_return std::move(socket);
  }

  // Sends `bytes`, and reads `size` bytes.
  static Task<Result<std::string>> exchange(tcp::socket* socket, std::string bytes,
                                            std::size_t size) {
    error_code ec;
    std::string reply(size, '\0');
    if (!bytes.empty()) co_await asio::async_write(*socket, asio::buffer(bytes), error_into(ec));
    if (!ec) co_await asio::async_read(*socket, asio::buffer(reply), error_into(ec));
    if (ec) co_return unavailable(lower(ec.message()));
    co_return reply;
  }

  static Task<Result<std::string>> receive(udp::socket* socket) {
    error_code ec;
    std::string reply(512, '\0');  // the limit of DNS without EDNS
    const std::size_t size = co_await socket->async_receive(asio::buffer(reply), error_into(ec));
    // Throws, so that the caller keeps its socket for a late answer.
    if (ec == asio::error::operation_aborted) co_await yield();
    if (ec) co_return unavailable(lower(ec.message()));
    co_return reply.substr(0, size);
  }

  // Repeats `datagram` until any copy is answered.
  Task<Result<std::string>> exchange_datagram(std::string datagram) {
    error_code ec;
    udp::socket socket(env_.executor);
    socket.connect(udp::endpoint(address_, probe_.port), ec);
    for (;;) {
      if (!ec) socket.send(asio::buffer(datagram), 0, ec);
      if (ec) co_return unavailable(lower(ec.message()));
      const auto reply =
          co_await race_for(receive(&socket), env_.clock->sleep_for(kDatagramInterval));
      if (reply) co_return *reply;
    }
  }

  static Result<void> compare(const std::string& sent, const Result<std::string>& received) {
    if (!received) return received.error();
    if (*received != sent) return unavailable("the reply differs from what was sent");
    return {};
  }

  Task<Result<void>> udp_echo() {
    const std::string payload = env_.random->name_suffix(kSmallPayload);
    co_return compare(payload, co_await exchange_datagram(payload));
  }

  Task<Result<void>> echo(tcp::socket* socket, std::size_t size) {
    const std::string payload = env_.random->name_suffix(size);
    co_return compare(payload, co_await exchange(socket, payload, size));
  }

  // Exactly one segment: a longer write may cross virtual links unsegmented, whatever their MTU.
  // TCP rather than UDP, so that path MTU discovery and MSS clamping count as they do for pods.
  Task<Result<void>> tcp_echo() {
    SKIFF_CO_TRY(tcp::socket socket, co_await connect());
    SKIFF_CO_CHECK(co_await echo(&socket, kSmallPayload));
    int segment = 0;
    socklen_t length = sizeof segment;
    if (::getsockopt(socket.native_handle(), IPPROTO_TCP, TCP_MAXSEG, &segment, &length) != 0) {
      co_return errno_error(errno, "failed to read the segment size");
    }
    result_ = {ProbeResult::Outcome::only_small_packets,
               fmt::format("no answer to a TCP segment of {} bytes", segment)};
    co_return co_await echo(&socket, static_cast<std::size_t>(segment));
  }

  Task<Result<std::string>> exchange_dns_over_tcp(std::string query) {
    SKIFF_CO_TRY(tcp::socket socket, co_await connect());
    query.insert(0, {static_cast<char>(query.size() >> 8U), static_cast<char>(query.size())});
    SKIFF_CO_TRY(const std::string length, co_await exchange(&socket, std::move(query), 2));
    const std::size_t size =
        static_cast<std::uint8_t>(length[0]) * 256U + static_cast<std::uint8_t>(length[1]);
    co_return co_await exchange(&socket, "", size);
  }

  Task<Result<void>> resolve() {
    const std::string id = env_.random->name_suffix(2);
    const std::string query = dns_query(id, request_.dns_name, request_.dns_answer.v6);
    auto exchanging = probe_.kind == Probe::Kind::udp_dns ? exchange_datagram(query)
                                                          : exchange_dns_over_tcp(query);
    SKIFF_CO_TRY(const std::string reply, co_await std::move(exchanging));
    const netlink::ByteView wanted = request_.dns_answer.view();
    const std::string address(wanted.begin(), wanted.end());
    if (reply.starts_with(id) && reply.find(address, query.size()) != std::string::npos) {
      co_return Result<void>();
    }
    co_return unavailable(request_.dns_name + " does not resolve to " +
                          request_.dns_answer.to_string());
  }

  // The name is in no cache, and needs no Internet: it cannot exist (RFC 6761).
  Task<Result<void>> resolve_outside_name() {
    constexpr int kNoError = 0, kNoSuchName = 3, kRefused = 5;
    const std::string id = env_.random->name_suffix(2);
    const std::string name = fmt::format("skiff-{}.invalid", env_.random->name_suffix(8));
    SKIFF_CO_TRY(const std::string reply, co_await exchange_datagram(dns_query(id, name, false)));
    if (reply.size() < 4 || !reply.starts_with(id)) co_return unavailable("the reply is not DNS");
    const int code = reply[3] & 0x0f;
    if (code == kNoError || code == kNoSuchName) co_return Result<void>();
    if (code != kRefused) co_return unavailable("the nameserver fails or does not answer");
    result_.outcome = ProbeResult::Outcome::refused;
    co_return unavailable("the nameserver refuses queries");
  }

  Task<Result<void>> connect_only() {
    error_code ec;
    tcp::socket socket(env_.executor);
    const tcp::endpoint endpoint(address_, probe_.port);
    socket.open(endpoint.protocol(), ec);
    // A firewall's ICMP error reads as a refusal too, but unlike a reset, it is also queued.
    const int fd = socket.native_handle(), on = 1;
    ::setsockopt(fd, probe_.address.v6 ? SOL_IPV6 : SOL_IP,
                 probe_.address.v6 ? IPV6_RECVERR : IP_RECVERR, &on, sizeof on);
    if (!ec) co_await socket.async_connect(endpoint, error_into(ec));
    if (!ec) co_return Result<void>();
    if (ec != asio::error::connection_refused) co_return unavailable(lower(ec.message()));
    if (char byte = 0; ::recv(fd, &byte, 1, MSG_ERRQUEUE | MSG_DONTWAIT) >= 0)
      co_return unavailable("a firewall rejects the connection");
    if (probe_.kind == Probe::Kind::tcp_host) co_return Result<void>();
    result_.outcome = ProbeResult::Outcome::refused;
    co_return unavailable("connection refused");
  }

  // Any status will do: the probe has no credentials.
  Task<Result<void>> call_api_server() {
    constexpr std::size_t kPadding = 12'000;  // more than a jumbo frame
    http::ClientOptions options;
    options.tls.ca_pem = request_.ca_pem;
    options.tls.server_name = "kubernetes.default.svc";
    options.connect_timeout = 2 * kMaxProbeTimeout;
    options.user_agent = "skiff-network-probe";
    http::Client client(env_, std::move(options));
    const std::string server = join_host_port(probe_.address.to_string(), probe_.port);
    http::ClientRequest request{.url = "https://" + server + "/livez/ping", .timeout = 0s};
    SKIFF_CO_CHECK(co_await client.request(request));
    result_ = {ProbeResult::Outcome::only_small_packets, "no answer to a large request"};
    request.headers.add("X-Padding", std::string(kPadding, 'x'));
    SKIFF_CO_CHECK(co_await client.request(std::move(request)));
    co_return Result<void>();
  }

  // The kernel accepts connections even for a process that hangs, so wait for a reaction.
  Task<Result<void>> send_malformed_request() {
    constexpr std::string_view kStatusLine = "HTTP/";
    SKIFF_CO_TRY(tcp::socket socket, co_await connect());
    const Result<std::string> reply =
        co_await exchange(&socket, "GET / HTTP/1.1\r\n\r\n", kStatusLine.size());
    if (probe_.kind == Probe::Kind::tls) co_return Result<void>();
    if (!reply) co_return reply.error();
    if (*reply != kStatusLine) co_return unavailable("the reply is not HTTP");
    co_return Result<void>();
  }

  Env env_;
  const ProbeRequest& request_;
  const Probe& probe_;
  ProbeResult& result_;
  asio::ip::address address_;
};

Task<void> run_probe(Prober prober) { co_await prober.run(); }

Task<Result<void>> print_probe_results(Env env, std::string json) {
  SKIFF_CO_TRY(const ProbeRequest request, ProbeRequest::parse(json));
  const std::vector<ProbeResult> results = co_await send_probes(env, request);
  print_out("{}\n", api::record_json(results));
  co_return Result<void>();
}

}  // namespace

Task<std::vector<ProbeResult>> send_probes(Env env, ProbeRequest request) {
  std::vector<ProbeResult> results(request.probes.size());
  TaskGroup probes(env.executor);
  for (std::size_t i = 0; i < results.size(); ++i) {
    probes.spawn("probe", run_probe(Prober(env, request, request.probes[i], results[i])));
  }
  co_await probes.join();
  co_return results;
}

Result<int> network_probe_main(cmdutil::CommandLine& line) {
  const std::vector<std::string>& args = line.args();
  if (args.size() > 1) {
    const UniqueFd file(::open(args[1].c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (!file || ::write(file.get(), "\n", 1) != 1)
      return errno_error(errno, "failed to write to its volume");
  }
  return cmdutil::run_task([&](Env env) {
    return args.empty() ? serve_echo(env) : print_probe_results(env, args.front());
  });
}

}  // namespace skiff::agent
