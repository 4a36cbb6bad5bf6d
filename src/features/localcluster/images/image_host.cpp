#include "images/image_host.hpp"

#include "cluster/image_cache.hpp"
#include "cluster/layer_services.hpp"
#include "images/registry_options.hpp"
#include "network/cluster_network.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::localcluster {
namespace {

Env with_pool(Env env, BlockingPool* pool) {
  env.blocking = pool;
  return env;
}

std::string host_socket(const LocalCluster& cluster) {
  return pulls_directory(cluster) + "/host.sock";
}

Task<Result<UniqueFd>> connect_inside(InitClient* network, http::Url url) {
  SKIFF_CO_TRY(TcpSocket socket, co_await network->connect(url.host, url.port));
  co_return UniqueFd(socket.release());
}

// For a registry at the address of a node, a pod or a Service.
http::Connector connector_inside(InitClient* network, const LocalClusterSettings& settings,
                                 const http::Url& url) {
  const auto address = netlink::IpAddress::parse(url.host);
  const auto flags = server::parse_server_options(settings.server_flags);
  if (!address || !flags) return nullptr;
  const auto& ranges = flags->node.cluster;
  if (!cluster_network(address->v6).range().contains(*address) &&
      !ranges.cluster_cidr.contains(*address) && !ranges.service_cidr.contains(*address)) {
    return nullptr;
  }
  return std::bind_front(connect_inside, network, url);
}

}  // namespace

ImageHost::ImageHost(Env env, LocalCluster cluster, const LocalClusterSettings& settings,
                     InitClient& network)
    : cluster_(std::move(cluster)),
      network_(network),
      env_(with_pool(env, &blocking_)),
      uses_engines_(settings.image_cache && settings.logins),
      logins_(env, settings.logins ? host_sessions(static_cast<uid_t>(settings.user))
                                   : std::vector<HostSession>()),
      engines_(env, cluster_, host_sessions(static_cast<uid_t>(settings.user))) {}

Result<void> ImageHost::listen() {
  SKIFF_CHECK(sys::remove_tree(pulls_directory(cluster_)));  // of a supervisor that was killed
  SKIFF_CHECK(files::make_private_directory(pulls_directory(cluster_)));
  SKIFF_TRY(UniqueFd socket, runtime::listen_at(host_socket(cluster_)));
  http::ServerOptions options;
  options.socket = socket.release();
  options.name = "images";
  return server_.emplace(env_, *this, std::move(options)).listen();
}

Result<runtime::LocalNodeSettings> ImageHost::add_node(const LocalClusterSettings& settings,
                                                       int number) {
  SKIFF_TRY(runtime::ImageOptions options, registry_options(settings, number));
  options.root = pulls_directory(cluster_) + "/" + node_name(number);
  runtime::LocalNodeSettings node{.host_socket = host_socket(cluster_),
                                  .pull_path = "/pulls/" + node_name(number)};
  if (number != 1) node.shared_store = cluster_.file("node-1/images");
  if (uses_engines_) node.engine_path = kEngineImagesPath;
  runtime::PullHost host{.cache = options.root + "/cache",
                         .layer_socket = layer_socket(cluster_, settings, number),
                         .logins = std::bind_front(&RegistryLogins::find, &logins_),
                         .locate = std::bind_front(registry_on_host, settings),
                         .connector = std::bind_front(connector_inside, &network_, settings)};
  if (settings.image_cache) {
    host.cache = node.cache = image_cache_of(cluster_).root();
    node.cache_socket = host.layer_socket;
  }
  const auto [puller, is_new] = pullers_.try_emplace(node.pull_path, env_, options, host);
  if (!is_new) puller->second.set_options(std::move(options));
  return node;
}

Task<void> ImageHost::stop() {
  if (!server_) co_return;
  co_await server_->stop(0s);
  for (auto& [path, puller] : pullers_) co_await puller.stop();
  (void)sys::remove_tree(pulls_directory(cluster_));
}

Task<void> ImageHost::handle(http::Request request, http::Exchange& exchange) {
  exchange.mark_authenticated();  // by the socket's permissions
  if (const auto puller = pullers_.find(request.path); puller != pullers_.end()) {
    co_await puller->second.serve(std::move(request), &exchange);
  } else if (uses_engines_ && request.path == kEngineImagesPath) {
    exchange.respond(co_await engines_.respond(&request));
  } else {
    exchange.respond(http::Response::text(404, "not found"));
  }
}

}  // namespace skiff::localcluster
