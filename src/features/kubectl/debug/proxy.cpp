// kubectl proxy: serves the API over plain HTTP with the user's credentials.
//
// The filters are a security boundary. Checking Host stops DNS rebinding. Checking Origin stops the
// WebSockets and POST requests of other web pages, which the same-origin policy allows.

#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/reverse_proxy.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

std::string_view without_port(std::string_view host) {
  const std::size_t colon = host.rfind(':');
  const bool has_port = colon != std::string_view::npos && !host.ends_with(']');
  return has_port ? host.substr(0, colon) : host;
}

bool is_cross_origin(const http::Request& request) {
  const std::string host(request.headers.get("Host"));
  return std::ranges::any_of(request.headers.all("Origin"), [&](std::string_view origin) {
    return origin != "http://" + host && origin != "https://" + host;
  });
}

class ApiProxy final : public http::Handler {
 public:
  explicit ApiProxy(Session* session) : session_(session) {}

  Task<void> handle(http::Request request, http::Exchange& exchange) override {
    if (!request.target.starts_with(prefix_)) {
      exchange.respond(http::Response::text(404, "404 page not found\n"));
      co_return;
    }
    // As in kubectl, a prefix that starts with /api is a part of the API's own paths.
    if (!prefix_.starts_with("/api")) request.target.erase(0, prefix_.size() - 1);
    if (!options_.disable_filter && !accepts(request)) {
      exchange.respond(http::Response::text(403, "Forbidden\n"));
      co_return;
    }
    const Result<void> result = co_await forward(std::move(request), &exchange);
    if (!result && !exchange.responded()) {
      exchange.respond(http::Response::text(502, result.error().message + "\n"));
    }
  }

 private:
  // Checks the target that will be forwarded, in each form in which a server may understand it.
  bool accepts(const http::Request& request) const {
    const auto path = http::percent_decode(request.target.substr(0, request.target.find('?')));
    if (!path || is_cross_origin(request)) return false;
    std::string cleaned;
    for (const std::string_view segment : split_nonempty(*path, "/")) {
      if (segment == "." || segment == "..") return false;
      cleaned.append("/").append(segment);
    }
    const auto hosts = request.headers.all("Host");
    return hosts.size() == 1 && options_.accept_hosts.match(without_port(hosts[0])) &&
           options_.accept_paths.match(*path) && !options_.reject_paths.match(*path) &&
           !options_.reject_paths.match(cleaned) &&
           !options_.reject_methods.match(request.method_name);
  }

  Task<Result<void>> forward(http::Request request, http::Exchange* exchange) {
    http::ClientRequest out;
    out.method = request.method;
    out.method_name = request.method_name;
    out.url = request.target;
    out.headers = http::end_to_end_headers(request.headers);
    out.headers.erase("Host");
    if (request.headers.has("Upgrade") && request.headers.has_token("Connection", "upgrade")) {
      out.headers.add("Connection", "Upgrade");
      out.headers.add("Upgrade", std::string(request.headers.get("Upgrade")));
    }
    out.body = std::move(request.body);
    out.timeout = 5min;
    SKIFF_CO_TRY(const auto response, co_await session_->client.stream(std::move(out)));
    http::Response head;
    head.status = response->status();
    head.headers = http::end_to_end_headers(response->headers());
    head.headers.erase("Date");
    if (head.status == 101) {
      head.headers.add("Upgrade", std::string(response->headers().get("Upgrade")));
      SKIFF_CO_TRY(http::ByteStream * downstream,
                   co_await exchange->upgrade(std::move(head.headers)));
      const std::unique_ptr<http::ByteStream> upstream = response->upgraded();
      co_await http::join(session_->env.clock, downstream, upstream.get());
      co_return Result<void>();
    }
    head.length = parse_integer<std::uint64_t>(response->headers().get("Content-Length"));
    head.compressible = false;
    head.no_write_timeout = true;
    if (request.method == http::Method::head || head.status == 204 || head.status == 304) {
      exchange->respond(std::move(head));
      co_return Result<void>();
    }
    SKIFF_CO_CHECK(co_await exchange->start(std::move(head)));
    co_return co_await http::send_rest(response.get(), exchange);
  }

  Session* session_;
  const Options& options_ = session_->request.options;
  const std::string& prefix_ = options_.api_prefix;
};

}  // namespace

Task<Result<int>> run_proxy(Session* s) {
  const Options& o = s->request.options;
  ApiProxy proxy(s);
  if (o.disable_filter) {
    print_err("Warning: the request filter is disabled; web pages can use this proxy\n");
  }
  const std::string& given = o.address;
  const std::string address = given.empty() || given == "localhost" ? "127.0.0.1" : given;
  http::ServerOptions options;
  options.address = address;
  options.port = o.proxy_port;
  options.port_flag = "--port";
  http::Server server(s->env, proxy, std::move(options));
  if (const auto listening = server.listen(); !listening) {
    co_return bad_request(listening.error().message);
  }
  print_out("Starting to serve on {}\n", join_host_port(address, server.port()));
  for (;;) co_await s->env.clock->sleep_for(24h);  // until a signal ends the process
}

}  // namespace skiff::kubectl
