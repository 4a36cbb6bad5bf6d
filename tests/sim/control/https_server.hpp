// The server's HTTPS port, assembled from the same parts as in `skiff server`: the API, the
// endpoints for joining and for renewing an expired certificate, tunnels, and certificate rotation.
#pragma once

#include "cluster.hpp"
#include "server/cluster_api.hpp"
#include "server/mux.hpp"
#include "tunnel/server.hpp"

namespace skiff::sim {

class HttpsServer {
 public:
  // Listens at once. The cluster's registry outlives this.
  HttpsServer(Env env, SimCluster& cluster, TaskGroup& tasks);
  // Call before `tasks` is cancelled.
  Task<void> stop();

  app::TunnelServer& tunnels() noexcept { return tunnels_; }

 private:
  apiserver::Options api_options();
  http::ServerOptions http_options() const;
  void adopt(const app::Identity& fresh);

  app::Identity& identity_;
  app::ServerOptions options_;
  std::unique_ptr<app::Encryption> encryption_;
  std::unique_ptr<app::ServerSnapshots> snapshots_;
  std::unique_ptr<app::ClusterMembership> membership_;
  app::ClusterApi cluster_api_;
  app::TunnelServer tunnels_;
  apiserver::ApiServer api_;
  app::Mux mux_;
  http::Server server_;
};

}  // namespace skiff::sim
