#include "api_proxy.hpp"

#include "request_checks.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/reverse_proxy.hpp"
#include "skiff/lib/http/websocket.hpp"
#include "skiff/program/cmdutil/connection.hpp"

namespace skiff::dashboard {
namespace {

constexpr std::string_view kStreamPath = "/page/stream";
constexpr const char* kStreamProtocol = "skiff.stream";
constexpr std::string_view kDashboardProtocolPrefix = "skiff.";
constexpr Duration kTimeout = 2min;  // for response headers

void copy_headers(const http::Headers& from, http::Headers& to,
                  std::initializer_list<const char*> names) {
  for (const char* name : names) {
    for (const std::string_view value : from.all(name)) to.add(name, std::string(value));
  }
}

// Returns the browser's subprotocols, without those meant for the dashboard server.
std::string cluster_protocols(const http::Headers& headers) {
  auto protocols = split_nonempty<std::string>(headers.get("Sec-WebSocket-Protocol"), ", ");
  std::erase_if(protocols, [](const auto& p) { return p.starts_with(kDashboardProtocolPrefix); });
  return join(protocols, ", ");
}

Task<Result<void>> proxy_plain(client::HttpClient* cluster, http::Request request,
                               http::Exchange* exchange) {
  http::ClientRequest upstream;
  upstream.method = request.method;
  upstream.method_name = request.method_name;
  upstream.url = request.target;
  upstream.timeout = kTimeout;
  copy_headers(http::end_to_end_headers(request.headers), upstream.headers,
               {"Accept", "Content-Type", "If-None-Match", "Skiff-Allow-Stale"});
  upstream.body = std::move(request.body);
  SKIFF_CO_TRY(auto response, co_await cluster->stream(std::move(upstream)));
  http::Response head;
  head.status = response->status();
  head.compressible = false;
  head.no_write_timeout = true;
  copy_headers(
      http::end_to_end_headers(response->headers()), head.headers,
      {"Content-Type", "Content-Encoding", "ETag", "Warning", "Retry-After", "Skiff-Stale"});
  // Prevent browsers from rendering responses from pods or aggregated servers as HTML.
  head.headers.add("X-Content-Type-Options", "nosniff");
  head.headers.add("Content-Security-Policy", "default-src 'none'; sandbox");
  head.headers.add("Cache-Control", "no-store");
  SKIFF_CO_CHECK(co_await exchange->start(std::move(head)));
  co_return co_await http::send_rest(response.get(), exchange);
}

Task<Result<void>> proxy_upgrade(Env env, client::HttpClient* cluster, http::Request request,
                                 http::Exchange* exchange) {
  http::ClientRequest upstream;
  upstream.url = request.target;
  copy_headers(request.headers, upstream.headers,
               {"Upgrade", "Sec-WebSocket-Key", "Sec-WebSocket-Version"});
  upstream.headers.add("Connection", "Upgrade");
  upstream.headers.add("Sec-WebSocket-Protocol", cluster_protocols(request.headers));
  SKIFF_CO_TRY(auto response, co_await cmdutil::open_stream(cluster, std::move(upstream), 101));
  http::Headers headers;
  copy_headers(response->headers(), headers,
               {"Upgrade", "Sec-WebSocket-Accept", "Sec-WebSocket-Protocol"});
  SKIFF_CO_TRY(http::ByteStream * browser, co_await exchange->upgrade(std::move(headers)));
  const std::unique_ptr<http::ByteStream> pod = response->upgraded();
  response.reset();
  co_await http::join(env.clock, browser, pod.get());
  co_return Result<void>();
}

// Discards input until the browser disconnects.
Task<void> wait_for_disconnect(http::WebSocket* socket) {
  std::array<char, 128> buffer{};
  while (co_await socket->read_some(buffer)) {
  }
}

Task<void> copy_stream(http::ResponseStream* from, http::WebSocket* to) {
  for (;;) {
    auto part = co_await from->read();
    if (!part || part->empty()) break;
    if (!co_await to->write({std::move(*part)})) co_return;
  }
  co_await to->close();
}

Task<Result<void>> proxy_stream(Env env, client::HttpClient* cluster, http::Request request,
                                http::Exchange* exchange) {
  http::ClientRequest upstream;
  upstream.url = request.query.get("path");
  upstream.timeout = kTimeout;
  if (!upstream.url.starts_with('/'))
    co_return Error{Code::bad_request, "path: expected an API path"};
  const std::string_view path = std::string_view(upstream.url).substr(0, upstream.url.find('?'));
  SKIFF_CO_TRY(const std::string decoded, http::percent_decode(path));
  SKIFF_CO_CHECK(check_api_path(decoded));
  if (request.query.has("accept")) {
    upstream.headers.add("Accept", std::string(request.query.get("accept")));
  }
  SKIFF_CO_TRY(auto response, co_await cluster->stream(std::move(upstream)));
  SKIFF_CO_TRY(auto socket, co_await http::WebSocket::accept(env, std::move(request), exchange,
                                                             std::string(kStreamProtocol)));
  SKIFF_CO_CHECK(
      co_await socket->write({fmt::format("{{\"status\":{}}}", response->status())}, true));
  co_await race(copy_stream(response.get(), socket.get()), wait_for_disconnect(socket.get()));
  co_return Result<void>();
}

}  // namespace

Task<Result<void>> proxy_api_request(Env env, client::HttpClient* cluster, http::Request request,
                                     http::Exchange* exchange) {
  if (http::is_websocket_request(request) && request.path == kStreamPath) {
    co_return co_await proxy_stream(env, cluster, std::move(request), exchange);
  }
  SKIFF_CO_CHECK(check_api_path(request.path));
  if (!request.target.starts_with('/')) co_return Error{Code::bad_request, "expected a path"};
  if (http::is_upgrade_request(request)) {
    co_return co_await proxy_upgrade(env, cluster, std::move(request), exchange);
  }
  co_return co_await proxy_plain(cluster, std::move(request), exchange);
}

}  // namespace skiff::dashboard
