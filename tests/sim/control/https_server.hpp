// The server's HTTPS port, assembled from the same parts as in `skiff server`: the API, the
// endpoints for joining and for renewing an expired certificate, tunnels, and certificate rotation.
#pragma once

#include "cluster.hpp"
#include "skiff/program/membership/tunnel_server.hpp"
#include "skiff/program/server/cluster_api.hpp"
#include "skiff/program/server/mux.hpp"

namespace skiff::sim {

class HttpsServer {
 public:
  // Listens at once. The cluster's registry outlives this.
  HttpsServer(Env env, SimCluster& cluster, TaskGroup& tasks);
  // Call before `tasks` is cancelled.
  Task<void> stop();

  membership::TunnelServer& tunnels() noexcept { return tunnels_; }

 private:
  apiserver::Options api_options();
  http::ServerOptions http_options() const;
  void adopt(const membership::Identity& fresh);

  membership::Identity& identity_;
  daemon::NodeOptions options_;
  std::unique_ptr<membership::Encryption> encryption_;
  std::unique_ptr<membership::ClusterMembership> membership_;
  server::ClusterApi cluster_api_;
  membership::TunnelServer tunnels_;
  apiserver::ApiServer api_;
  server::Mux mux_;
  http::Server server_;
};

}  // namespace skiff::sim
