// An agent's connection to the cluster: its certificates and their rotation, the choice of a
// server, the API client and the reverse tunnels. Use only on the event loop.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>

#include "skiff/program/agent/identity.hpp"
#include "skiff/program/agent/server_list.hpp"
#include "skiff/program/joining/tunnel_client.hpp"

namespace skiff::agent {

class ServerConnection {
 public:
  // `env.clock` must be `clock`. It and `options` outlive this object. `servers` are URLs, at least
  // one. `token` is needed only to join.
  ServerConnection(Env env, OffsetClock& clock, const daemon::NodeOptions& options,
                   const std::vector<std::string>& servers, std::string token);

  // Loads the node's identity, or joins the cluster. Must succeed before any other call. Errors are
  // one user-facing line.
  Task<Result<void>> open();
  // Runs until `group` is cancelled; this object outlives it. Tunnels may connect to the kubelet
  // and to `pod_cidrs`. `identity_changed` is called when identity() may have changed.
  void start(TaskGroup& group, netlink::Ranges pod_cidrs, std::function<void()> identity_changed);

  const NodeIdentity& identity() const noexcept { return identity_; }
  const std::string& server() const noexcept { return server_; }  // the current one
  // Always uses the current server and certificate.
  client::HttpClient& client() noexcept { return *client_; }

 private:
  Task<Result<NodeIdentity>> obtain_identity();
  Task<void> open_tunnels(TaskGroup* group);
  Task<void> keep_tunnel(Executor executor, std::string server);
  void switch_server();
  void set_trusted_ca(const std::string& ca_pem);
  Task<void> rotate_certificates();
  void write_files() const;
  Result<void> apply_identity(const NodeIdentity& renewed);

  Env env_;
  OffsetClock& clock_;
  const daemon::NodeOptions& options_;
  const std::vector<std::string> configured_;  // servers
  std::string token_;
  std::string server_;
  ServerList servers_;
  Signal changed_;  // the wall clock or the CA changed
  NodeIdentity identity_;
  std::unique_ptr<client::HttpClient> client_;
  std::map<std::string, std::shared_ptr<joining::TunnelClient>> tunnels_;  // by server
  Signal servers_changed_;
  netlink::Ranges pod_cidrs_;
  std::function<void()> identity_changed_;
};

}  // namespace skiff::agent
