#include "https_server.hpp"
#include "skiff/program/joining/credentials.hpp"
#include "skiff/program/joining/tunnel_client.hpp"

namespace skiff::sim {
namespace {

daemon::NodeOptions server_options(const std::string& directory) {
  daemon::NodeOptions options;
  options.data_dir = directory;
  options.node_name = "server";
  options.ips = {*netlink::IpAddress::parse(kServerAddress)};
  options.cluster.service_cidr = *netlink::Ranges::parse("10.96.0.0/16");
  return options;
}

http::TlsServerOptions serving_tls(const membership::Identity& identity) {
  http::TlsServerOptions tls;
  tls.identity = joining::tls_identity(identity.server);
  tls.client_ca_pem = identity.client_ca_pem;
  return tls;
}

}  // namespace

membership::Identity make_identity(const std::string& directory) {
  VirtualClock clock;
  SeededRandom random(1);
  const Env env{Executor(), &clock, &random};
  return membership::load_or_create_identity(env, server_options(directory), {}).value();
}

HttpsServer::HttpsServer(Env env, SimCluster& cluster, TaskGroup& tasks)
    : identity_(cluster.identity),
      options_(server_options(cluster.directory)),
      encryption_(
          membership::Encryption::open(
              env, {.data_dir = cluster.directory, .resources = {"none"}, .node_name = "server"})
              .value()),
      membership_(membership::make_membership(env, options_, {})),
      cluster_api_(env, options_, identity_, *cluster.registry, *encryption_, *membership_),
      tunnels_(env, *cluster.registry),
      api_(env, *cluster.registry, cluster.tokens.get(), api_options()),
      server_(env, mux_, http_options()) {
  for (const std::string_view path : server::ClusterApi::kBootstrapPaths) {
    mux_.mount(std::string(path), &cluster_api_);
  }
  api_.mount(joining::kTunnelPath, &tunnels_);
  mux_.mount("/", &api_);
  api_.start(tasks);
  server_.listen().value();
  tasks.spawn("certificates",
              membership::rotate_identity(env, options_, {}, identity_,
                                          [this](const auto& fresh) { adopt(fresh); }));
}

Task<void> HttpsServer::stop() {
  co_await tunnels_.stop();
  co_await server_.stop(2s);
}

apiserver::Options HttpsServer::api_options() {
  apiserver::Options options;
  options.tunnel_endpoint = [this](const std::string& node, const std::string& target) {
    return tunnels_.local_endpoint(node, target);
  };
  options.kubelet_tls = client_tls(identity_, identity_.kubelet_client);
  return options;
}

http::ServerOptions HttpsServer::http_options() const {
  http::ServerOptions options;
  options.address = kServerAddress;
  options.port = kServerPort;
  options.tls = serving_tls(identity_);
  return options;
}

void HttpsServer::adopt(const membership::Identity& fresh) {
  identity_ = fresh;
  server_.set_tls(serving_tls(fresh)).value();
  api_.set_kubelet_tls(client_tls(fresh, fresh.kubelet_client));
}

}  // namespace skiff::sim
