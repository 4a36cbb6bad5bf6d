// The dashboard's web server.
#include "dashboard.hpp"

#include <boost/asio/ip/address.hpp>

#include "api_proxy.hpp"
#include "assets.hpp"
#include "request_checks.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/http/websocket.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::dashboard {
namespace {

using api::Value;

// Allow only same-origin resources. The editor and terminal need 'unsafe-inline' for styles.
constexpr const char* kContentSecurityPolicy =
    "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' "
    "data:; "
    "font-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; "
    "frame-ancestors 'none'";

http::Response json_response(int status, const Value& document) {
  return http::Response::json(status, api::to_json(document));
}

// Formats the error as a Status, so that the dashboard handles one error format.
http::Response error_response(const Error& e) {
  const int status = http_status(e.code);
  api::Document<api::metav1::Status> body;
  body.edit().set_kind("Status").set_api_version("v1").set_status("Failure");
  body.edit().set_message(e.message).set_code(status);
  return json_response(status, body.json());
}

void add_security_headers(http::Response& response) {
  response.headers.set("X-Content-Type-Options", "nosniff");
  response.headers.set("Referrer-Policy", "no-referrer");
  response.headers.set("Cross-Origin-Opener-Policy", "same-origin");
  response.headers.set("Cross-Origin-Resource-Policy", "same-origin");
  response.headers.set("Content-Security-Policy", kContentSecurityPolicy);
}

const Asset* find_asset(std::string_view path) {
  const auto all = assets();
  const auto found = std::ranges::find(all, path, &Asset::path);
  return found == all.end() ? nullptr : &*found;
}

http::Response asset_response(const Asset& asset) {
  http::Response out = http::Response::make(200, asset.type, {http::Buffer::literal(asset.gzip)});
  out.compressible = false;
  out.headers.add("Content-Encoding", "gzip");
  // File names under /assets/ contain a content hash.
  const bool immutable = asset.path.starts_with("/assets/");
  out.headers.add("Cache-Control", immutable ? "max-age=31536000, immutable" : "no-store");
  return out;
}

Error no_session() {
  return {Code::unauthorized, "no session: open the link that skiff open shows"};
}

http::ServerOptions server_options(const DashboardOptions& options) {
  http::ServerOptions out;
  out.address = options.address;
  out.port = options.port;
  out.port_flag = "--port";
  out.name = "page";
  return out;
}

}  // namespace

// POST /page/NAME with a document.
Task<Result<Value>> Dashboard::handle_page_call(http::Request request) {
  const std::string name = request.path.substr(std::string_view("/page/").size());
  if (request.method != http::Method::post) {
    co_return Error{Code::bad_request, "only POST is allowed"};
  }
  SKIFF_CO_TRY(Value body, api::parse_json(request.body));
  if (name == "session") {
    const bool from_owner = co_await env_.blocking->run(
        [connection = *request.connection] { return cmdutil::is_own_connection(connection); });
    SKIFF_CO_TRY(const std::string token, sessions_.begin(body["key"].as_string(), from_owner));
    co_return Value::object({{"token", token}});
  }
  if (!sessions_.is_valid(token_of(request.headers))) co_return no_session();
  if (name == "cluster") {
    const client::ClusterAccess& access = options_.cluster->access();
    co_return Value::object(
        {{"context", access.context}, {"server", access.server}, {"namespace", access.ns}});
  }
  if (!options_.handle_call) co_return Error{Code::not_found, "dashboard path not found"};
  co_return co_await options_.handle_call(name, std::move(body));
}

bool has_dashboard() noexcept { return !assets().empty(); }

Dashboard::Dashboard(Env env, DashboardOptions options)
    : env_(env), options_(std::move(options)), server_(env, *this, server_options(options_)) {}

Result<void> Dashboard::listen() {
  boost::system::error_code ec;
  const auto address = asio::ip::make_address(options_.address, ec);
  // The container engine decides from where the port can be reached.
  const bool published = options_.address == "0.0.0.0" && localcluster::in_container_image();
  if (ec || !(address.is_loopback() || published)) {
    return Error{Code::bad_request,
                 "--address must be a loopback address, such as 127.0.0.1, because the dashboard "
                 "uses plain HTTP. For remote access use ssh -L 8080:127.0.0.1:PORT HOST, or run "
                 "skiff open on your own machine with a kubeconfig"};
  }
  return server_.listen();
}

std::string Dashboard::new_link(bool owner_only) {
  const std::string address = options_.address == "0.0.0.0" ? "127.0.0.1" : options_.address;
  // The URL fragment stays in the browser: it appears in no request, log or Referer.
  return "http://" + join_host_port(address, server_.port()) +
         "/#key=" + sessions_.new_key(owner_only);
}

Task<void> Dashboard::handle(http::Request request, http::Exchange& exchange) {
  Result<void> allowed = check_origin(request);
  http::Response response;
  const Asset* asset = find_asset(request.path);
  if (!allowed) {
    response = error_response(allowed.error());
  } else if (asset != nullptr && request.method == http::Method::get) {
    response = asset_response(*asset);
  } else if (request.path.starts_with("/page/") && !http::is_upgrade_request(request)) {
    auto result = co_await handle_page_call(std::move(request));
    response = result ? json_response(200, *result) : error_response(result.error());
  } else if (!sessions_.is_valid(token_of(request.headers))) {
    response = error_response(no_session());
  } else {
    const Result<void> proxied =
        co_await proxy_api_request(env_, options_.cluster, std::move(request), &exchange);
    if (proxied || exchange.responded()) co_return;
    response = error_response(proxied.error());
  }
  add_security_headers(response);
  exchange.respond(std::move(response));
}

}  // namespace skiff::dashboard
