#include "skiff/program/cmdutil/connection.hpp"

#include <boost/asio/ip/tcp.hpp>
#include <cerrno>

#include "skiff/api/stored_json.hpp"
#include "skiff/program/cmdutil/own_context.hpp"

namespace skiff::cmdutil {
namespace {

Result<client::ClusterAccess> read_access(const ClusterTarget& target) {
  auto access = target.access();
  if (access) return access;
  // The latter is a missing file that the kubeconfig names.
  if (access.error().code != Code::not_found ||
      access.error().reason == ErrorReason::from_errno(ENOENT))
    return unavailable(access.error().message);
  return unavailable(
      "no cluster is configured (create one with skiff up, or select one with --cluster, "
      "--context, --kubeconfig or --data-dir): " +
      access.error().message);
}

// The user cannot read the state of root's cluster, but its supervisor holds the API's port.
Task<Result<void>> require_listening(Executor executor, RootCluster cluster) {
  SKIFF_CO_TRY(const http::Url url, http::Url::parse(cluster.server));
  boost::system::error_code ec;
  const asio::ip::tcp::endpoint server(asio::ip::make_address(url.host, ec), url.port);
  asio::ip::tcp::socket socket(executor);
  if (!ec) co_await socket.async_connect(server, error_into(ec));
  if (ec != asio::error::connection_refused) co_return Result<void>();
  co_return unavailable(fmt::format(
      R"(the cluster "{0}" of root is not running; run sudo skiff start {0})", cluster.name));
}

}  // namespace

Task<Result<client::ClusterAccess>> load_access(Env env, ClusterSelector selector) {
  SKIFF_CO_TRY(const ClusterTarget target, selector.select());
  if (target.managed) SKIFF_CO_CHECK(target.managed->require_running());
  if (target.root_cluster)
    SKIFF_CO_CHECK(co_await require_listening(env.executor, *target.root_cluster));
  co_return co_await env.blocking->run([target] { return read_access(target); });
}

Task<Result<std::shared_ptr<client::HttpClient>>> make_client(Env env, ClusterSelector selector) {
  SKIFF_CO_TRY(auto access, co_await load_access(env, selector));
  co_return std::make_shared<client::HttpClient>(env, std::move(access));
}

Task<Result<std::shared_ptr<client::HttpClient>>> make_admin_client(Env env, std::string data_dir) {
  const auto read = [path = data_dir + "/kubeconfig"] {
    return read_access(
        {.kubeconfig = client::KubeconfigFiles::named(path), .context = own_context(path)});
  };
  SKIFF_CO_TRY(auto access, co_await env.blocking->run(read));
  co_return std::make_shared<client::HttpClient>(env, std::move(access));
}

Task<Result<std::shared_ptr<client::HttpClient>>> make_member_client(Env env,
                                                                     ClusterSelector selector) {
  SKIFF_CO_TRY(auto access, co_await load_access(env, selector));
  // This name is in every server's certificate, regardless of its address.
  access.tls.server_name = "kubernetes";
  co_return std::make_shared<client::HttpClient>(env, std::move(access));
}

Result<api::Value> json_of(const Result<http::ClientResponse>& response) {
  if (!response) return response.error();
  if (response->status / 100 != 2)
    return client::error_from_response(response->status, response->body);
  return api::parse_stored_json(response->body);
}

Task<Result<api::Value>> send_request(client::HttpClient* client, http::Method method,
                                      std::string path, std::string body) {
  http::ClientRequest request{
      .method = method, .url = std::move(path), .timeout = 60s, .max_body = api::kMaxListBytes};
  if (!body.empty()) request.headers.add("Content-Type", "application/json");
  request.body = std::move(body);
  co_return json_of(co_await client->request(std::move(request)));
}

Task<Result<std::unique_ptr<http::ResponseStream>>> open_stream(client::HttpClient* client,
                                                                http::ClientRequest request,
                                                                int expected) {
  SKIFF_CO_TRY(auto response, co_await client->stream(std::move(request)));
  if (response->status() == expected) co_return std::move(response);
  SKIFF_CO_TRY(const std::string body, co_await response->read_all(1U << 20U));
  co_return client::error_from_response(response->status(), body);
}

Task<Result<api::Value>> get_json(client::HttpClient* client, std::string path,
                                  std::string accept) {
  http::ClientRequest request{.url = std::move(path), .max_body = api::kMaxListBytes};
  request.headers.add("Accept", std::move(accept));
  co_return json_of(co_await client->request(std::move(request)));
}

}  // namespace skiff::cmdutil
