#include "skiff/program/joining/tunnel_client.hpp"

#include <algorithm>

#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/proxy.hpp"

namespace skiff::joining {
namespace {

constexpr int kIdleConnections = 2;    // kept open for the server
constexpr Duration kPollPeriod = 30s;  // between asking whether a tunnel is needed
constexpr Duration kConnectTimeout = 10s;
constexpr Duration kInitialDelay = 500ms;
constexpr Duration kMaxDelay = 30s;
constexpr std::size_t kMaxTargetLength = 64;

// Returns a line and the bytes that have arrived after it.
Task<Result<std::string>> read_line(http::ByteStream* stream) {
  std::string line;
  while (line.size() <= kMaxTargetLength) {
    SKIFF_CO_TRY(const std::string bytes, co_await stream->read());
    if (bytes.empty()) co_return Error{Code::unavailable, "the server closed the connection"};
    line += bytes;
    if (line.find('\n') <= kMaxTargetLength) co_return line;
  }
  co_return Error{Code::bad_request, "the server sent no tunnel target"};
}

}  // namespace

Result<TunnelTarget> TunnelTarget::parse(const std::string& text, const TunnelOptions& options) {
  if (text.empty()) return TunnelTarget{options.kubelet_host, options.kubelet_port};
  TunnelTarget out;
  const std::size_t colon = std::min(text.rfind(':'), text.size());
  out.host = text.substr(0, colon);
  const std::size_t begin = std::min(colon + 1, text.size());
  out.port = parse_integer<std::uint16_t>(text.substr(begin)).value_or(0);
  const auto address = netlink::IpAddress::parse(out.host);
  const bool pod = address && options.pods.contains(*address);
  if (out.port == 0 || !pod) {
    return Error{Code::bad_request, "the tunnel target must be a pod or the kubelet, not " + text};
  }
  return out;
}

TunnelClient::TunnelClient(Env env, TunnelOptions options, http::TlsClientOptions tls)
    : env_(env),
      options_(std::move(options)),
      http_(env, {.tls = std::move(tls)}),
      tls_changed_(env.executor) {}

Result<void> TunnelClient::set_tls(http::TlsClientOptions tls) {
  SKIFF_CHECK(http_.set_tls(std::move(tls)));
  tls_changed_.notify_all();
  return {};
}

void TunnelClient::start(TaskGroup& group) {
  for (int i = 0; i < kIdleConnections; ++i)
    group.spawn("tunnel", maintain_idle_connection(&group));
}

Task<Result<std::unique_ptr<http::ByteStream>>> TunnelClient::open() {
  http::ClientRequest request;
  request.url = options_.server + kTunnelPath;
  request.headers.add("Upgrade", kTunnelProtocol);
  http::allow_proxy(request);
  SKIFF_CO_TRY(const auto response, co_await http_.stream(std::move(request)));
  if (response->status() == 101) co_return response->upgraded();
  if (response->status() == 204) co_return nullptr;
  co_return Error{Code::unavailable,
                  fmt::format("the server returned {} for {}", response->status(), kTunnelPath)};
}

Task<void> TunnelClient::maintain_idle_connection(TaskGroup* group) {
  Backoff backoff(kInitialDelay, kMaxDelay);
  for (;;) {
    auto stream = co_await open();
    if (stream && !*stream) {
      co_await env_.clock->sleep_for(kPollPeriod);
      continue;
    }
    Result<std::string> target = std::string();
    if (stream) {
      backoff.reset();
      target = co_await read_line(stream->get());
    } else {
      target = stream.error();
    }
    if (target) {
      auto relaying = relay(std::move(*stream), std::move(*target));
      group->spawn("tunnel in use", std::move(relaying));
      continue;
    }
    log::debug("membership", "failed to open a tunnel to the server",
               {{"server", options_.server}, {"error", target.error()}});
    co_await race(env_.clock->sleep_for(backoff.next()), tls_changed_.wait());
  }
}

Task<void> TunnelClient::relay(std::unique_ptr<http::ByteStream> server, std::string received) {
  const std::size_t line_end = received.find('\n');
  const auto destination = TunnelTarget::parse(received.substr(0, line_end), options_);
  if (!destination) {
    log::warn("membership", "failed to connect to the tunnel target",
              {{"error", destination.error()}});
    co_return;
  }
  const auto connection =
      co_await with_timeout(*env_.clock, kConnectTimeout, "connecting",
                            dialer_.connect(join_host_port(destination->host, destination->port)));
  // On failure, closing the tunnel signals a refused connection to the server.
  if (!connection || !co_await (*connection)->write({received.substr(line_end + 1)})) co_return;
  co_await http::join(env_.clock, server.get(), connection->get());
}

}  // namespace skiff::joining
