#include "prober/actions.hpp"

#include <boost/asio/ip/tcp.hpp>

#include "skiff/api/version.hpp"
#include "skiff/base/c_string.hpp"
#include "skiff/base/text.hpp"
#include "skiff/grpc/grpc.hpp"
#include "skiff/grpc/message.hpp"

namespace skiff::kubelet {
namespace {

using Socket = asio::ip::tcp::socket;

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
  co_await socket->async_connect(target, asio::redirect_error(asio::use_awaitable, ec));
  if (!ec) co_return Result<void>();
  co_return unavailable("dial tcp " + join_host_port(host, port) +
                        ": connect: " + lower_first(ec.message()));
}

// `response` is a grpc.health.v1.HealthCheckResponse.
Result<void> check_serving(std::string_view response) {
  constexpr const char* kNames[] = {"UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"};
  const auto fields = grpc::Fields::read(response);
  if (!fields) return unavailable("health rpc probe failed: " + fields.error().message);
  const std::uint64_t status = fields->number(1);
  if (status == 1) return {};
  const std::string name = status < std::size(kNames) ? kNames[status] : "an unknown status";
  return unavailable("service unhealthy (responded with \"" + name + "\")");
}

// `port` is a number, or the name of one of the container's ports.
Result<std::int64_t> port_of(const api::Value& port, api::corev1::Container container) {
  if (port.is_int()) return port.as_int();
  const std::string& text = port.as_string();
  for (const auto p : container.ports()) {
    if (p.name() == text) return p.container_port();
  }
  if (const auto number = parse_integer(text)) return *number;
  return unavailable("couldn't find port: " + text);
}

Task<Result<void>> connect_and_close(std::string host, std::uint16_t port) {
  Socket socket(co_await asio::this_coro::executor);
  co_return co_await connect(&socket, host, port);
}

}  // namespace

std::string join_host_port(const std::string& host, std::int64_t port) {
  const bool v6 = host.find(':') != std::string::npos;
  return (v6 ? "[" + host + "]" : host) + ":" + std::to_string(port);
}

Result<http::ClientRequest> http_request(api::corev1::HTTPGetAction action,
                                         api::corev1::Container container,
                                         const std::string& address) {
  SKIFF_TRY(const std::int64_t port, port_of(action.port(), container));
  const std::string& host = action.host().empty() ? address : action.host();
  http::ClientRequest request;
  request.url = (action.scheme() == api::corev1::URIScheme::kHTTPS ? "https://" : "http://") +
                join_host_port(host, port) + (action.path().starts_with('/') ? "" : "/") +
                action.path();
  request.max_body = 10 << 10;
  for (const auto header : action.http_headers())
    request.headers.set(header.name(), header.value());
  if (!request.headers.has("Accept")) request.headers.add("Accept", "*/*");
  return request;
}

Task<Result<void>> check_tcp(Clock* clock, api::corev1::TCPSocketAction action,
                             api::corev1::Container container, std::string address,
                             Duration timeout) {
  SKIFF_CO_TRY(const std::int64_t port, port_of(action.port(), container));
  const std::string host = action.host().empty() ? address : action.host();
  std::string what = "dial tcp " + join_host_port(host, port);
  Task<Result<void>> attempt = connect_and_close(host, static_cast<std::uint16_t>(port));
  co_return co_await with_timeout<void>(*clock, timeout, std::move(what), std::move(attempt));
}

Task<Result<void>> check_grpc_health(std::string host, std::uint16_t port, std::string service) {
  Socket socket(co_await asio::this_coro::executor);
  SKIFF_CO_CHECK(co_await connect(&socket, host, port));
  grpc::CallHeaders headers;
  headers.authority = join_host_port(host, port);
  headers.user_agent = "kube-probe/" + api::release().text();
  auto calling =
      grpc::call_over_tcp(std::move(socket), std::move(headers), "/grpc.health.v1.Health/Check",
                          grpc::Message().text(1, service).take());
  const auto response = co_await std::move(calling);
  if (!response) co_return unavailable("health rpc probe failed: " + response.error().message);
  co_return check_serving(*response);
}

}  // namespace skiff::kubelet
