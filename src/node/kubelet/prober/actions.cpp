#include "prober/actions.hpp"

#include <fmt/format.h>

#include <boost/asio/ip/tcp.hpp>

#include "skiff/api/version.hpp"
#include "skiff/lib/base/c_string.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/grpc/grpc.hpp"
#include "skiff/lib/grpc/message.hpp"
#include "skiff/lib/http/addresses.hpp"
#include "skiff/lib/http/redirect.hpp"

namespace skiff::kubelet {
namespace {

using Socket = asio::ip::tcp::socket;

constexpr const char* kHostHeader = "Host";

std::string lower_first(std::string text) {
  if (!text.empty()) text[0] = static_cast<char>(std::tolower(static_cast<unsigned char>(text[0])));
  return text;
}

Task<Result<void>> connect(Socket* socket, std::string host, std::uint16_t port) {
  boost::system::error_code ec;
  SKIFF_CO_TRY(const CString ip, CString::from(host, "the host"));
  const auto address = asio::ip::make_address(ip.c_str(), ec);
  if (ec) co_return unavailable("invalid IP address: " + host);
  const asio::ip::tcp::endpoint target(address, port);
  co_await socket->async_connect(target, error_into(ec));
  if (!ec) co_return Result<void>();
  co_return unavailable("dial tcp " + join_host_port(host, port) +
                        ": connect: " + lower_first(ec.message()));
}

// `response` is a grpc.health.v1.HealthCheckResponse.
Result<void> check_serving(std::string_view response) {
  constexpr const char* kNames[] = {"UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"};
  const auto health = grpc::decode<grpc::Wrapper<std::uint64_t>>(response);
  if (!health) return unavailable("health rpc probe failed: " + health.error().message);
  const std::uint64_t status = health->value;
  if (status == 1) return {};
  const std::string name = status < std::size(kNames) ? kNames[status] : "an unknown status";
  return unavailable("service unhealthy (responded with \"" + name + "\")");
}

// `port` is a number, or the name of one of the container's ports.
Result<std::int64_t> port_of(const api::Value& port, api::corev1::Container container) {
  if (port.is_int()) return port.as_int();
  const auto& text = port.as_string();
  for (const auto p : container.ports()) {
    if (p.name() == text) return p.container_port();
  }
  if (const auto number = parse_integer(text)) return *number;
  return inconclusive("couldn't find port: " + text);
}

Task<Result<void>> connect_and_close(IsolatedCalls* lookups, std::string host, std::uint16_t port) {
  std::vector<std::string> addresses(1, host);
  boost::system::error_code is_name;
  asio::ip::make_address(host, is_name);
  if (is_name) {
    SKIFF_CO_TRY(addresses, co_await lookups->run(host, IsolatedCalls::kNoLimit, [host] {
      return http::resolve_addresses(host);
    }));
  }
  Result<void> connected = unavailable(host + " has no address");
  for (const std::string& address : addresses) {
    Socket socket(co_await asio::this_coro::executor);
    connected = co_await connect(&socket, address, port);
    if (connected) break;
  }
  co_return connected;
}

// Escapes what a URL cannot contain, such as spaces, and keeps existing escapes.
std::string escape_url(std::string_view text) {
  return http::percent_encode(text, "%:/?#[]@!$&'()*+,;=");
}

// The rest of a URL reference after its scheme and host, which are both optional.
std::string_view without_origin(std::string_view reference) {
  const std::size_t at = reference.find_first_of("/?#");
  if (at == std::string_view::npos || reference.substr(at, 2) != "//" ||
      (at > 0 && reference[at - 1] != ':'))
    return reference;
  return reference.substr(std::min(reference.find_first_of("/?#", at + 2), reference.size()));
}

bool same_host(const std::string& a, const std::string& b) {
  const auto first = http::Url::parse(a), second = http::Url::parse(b);
  return first && second && first->host == second->host;
}

}  // namespace

Error inconclusive(std::string message) {
  return {Code::unavailable, std::move(message), nullptr, kInconclusive};
}

http::ClientOptions probe_client_options() {
  http::ClientOptions options;
  options.tls.insecure_skip_verify = true;  // as upstream: probes do not verify certificates
  options.max_idle_per_host = 0;
  options.max_header_bytes = 64 * 1024;  // thousands of probes may wait for their bodies
  options.connect_timeout = 24h;         // each probe and hook has its own timeout
  options.user_agent.clear();
  return options;
}

Result<http::ClientRequest> http_request(api::corev1::HTTPGetAction action,
                                         api::corev1::Container container,
                                         const std::string& address, std::string_view agent) {
  SKIFF_TRY(const std::int64_t port, port_of(action.port(), container));
  const std::string host = action.host().empty() ? address : action.host();
  const std::string path = escape_url(without_origin(action.path()));
  http::ClientRequest request;
  request.url = (action.scheme() == api::corev1::URIScheme::kHTTPS ? "https://" : "http://") +
                join_host_port(host, port) + (path.starts_with('/') ? "" : "/") + path;
  request.timeout = Duration(0);
  http::Headers& headers = request.headers;
  for (const auto header : action.http_headers()) headers.add(header.name(), header.value());
  if (!headers.has("User-Agent"))
    headers.add("User-Agent", fmt::format("{}/{}", agent, api::release().text()));
  if (!headers.has("Accept")) headers.add("Accept", "*/*");
  for (const char* name : {"User-Agent", "Accept", kHostHeader}) {
    if (headers.get(name).empty()) headers.erase(name);
  }
  return request;
}

Task<Result<std::unique_ptr<http::ResponseStream>>> http_get(http::Client* client,
                                                             http::ClientRequest request) {
  const std::string first = request.url;
  http::RedirectChain chain({.plain_http = http::RedirectRules::PlainHttp::follow,
                             .credentials = http::RedirectRules::Credentials::any_port});
  for (;;) {
    SKIFF_CO_TRY(auto response, co_await client->stream(request));
    const Result<bool> redirected = chain.follow(response->status(), response->headers(), request);
    if (!redirected && redirected.error().reason == http::kTooManyRedirects) {
      co_return redirected.error();
    }
    // A redirect that leaves the host counts as the response.
    if (!redirected || !*redirected || !same_host(first, request.url)) co_return response;
  }
}

Task<Result<std::string>> read_body_start(http::ResponseStream* response) {
  std::string body;
  while (body.size() < kMaxProbeOutput) {
    SKIFF_CO_TRY(const std::string part, co_await response->read());
    if (part.empty()) break;
    body.append(part, 0, kMaxProbeOutput - body.size());
  }
  co_return body;
}

Task<Result<void>> check_tcp(Clock* clock, IsolatedCalls* lookups,
                             api::corev1::TCPSocketAction action, api::corev1::Container container,
                             std::string address, Duration timeout) {
  SKIFF_CO_TRY(const std::int64_t port, port_of(action.port(), container));
  const std::string host = action.host().empty() ? address : action.host();
  std::string what = "dial tcp " + join_host_port(host, port);
  co_return co_await with_timeout<void>(
      *clock, timeout, std::move(what),
      connect_and_close(lookups, host, static_cast<std::uint16_t>(port)));
}

Task<Result<void>> check_grpc_health(std::string host, std::uint16_t port, std::string service) {
  Socket socket(co_await asio::this_coro::executor);
  SKIFF_CO_CHECK(co_await connect(&socket, host, port));
  grpc::CallHeaders headers;
  headers.authority = join_host_port(host, port);
  headers.user_agent = "kube-probe/" + api::release().text();
  const auto response = co_await grpc::call_over_tcp(
      std::move(socket), std::move(headers), "/grpc.health.v1.Health/Check",
      grpc::encode(grpc::StringValue{service}), kMaxProbeOutput);
  if (!response) co_return unavailable("health rpc probe failed: " + response.error().message);
  co_return check_serving(*response);
}

}  // namespace skiff::kubelet
