// skiff's cluster management endpoints below /skiff/v1/:
//
//   GET    ca                  the CA certificate, time and cluster CIDRs; unauthenticated
//   POST   join                adds a server; requires a valid token (join.hpp)
//   POST   node-certificate    {"certificate": PEM, "request": PEM}: renews an expired node
//                              certificate; requires its private key
//   GET    status              servers, roles, lag, health; ?local=true: this server's view
//   DELETE servers/NAME        removes a server
//   GET    encryption          key IDs and the progress of key rotation
//   POST   encryption/keys     {"key": TEXT, "seal": BOOL}
//   POST   encryption/reload   reloads the keys from their file or command
//
// All but the first three require a cluster client certificate whose organization is system:masters
// (the kubeconfig's) or skiff:servers (another server's).
#pragma once

#include "backup/server_snapshots.hpp"
#include "cluster/encryption.hpp"
#include "cluster/etcd_membership.hpp"
#include "cluster/raft_membership.hpp"
#include "skiff/http/client.hpp"

namespace skiff::app {

class ClusterApi final : public http::Handler {
 public:
  // The paths handled here. The API server handles the others below /skiff/v1/.
  static constexpr std::string_view kPaths[] = {
      "/skiff/v1/ca",     "/skiff/v1/join",     "/skiff/v1/node-certificate",
      "/skiff/v1/status", "/skiff/v1/servers/", "/skiff/v1/encryption"};

  // `cluster` is null for a standalone server, and `siblings` is null without etcd. All must
  // outlive this object.
  ClusterApi(Env env, const ServerOptions& options, const Identity& identity,
             registry::Registry& registry, Encryption& encryption, const ServerSnapshots& snapshots,
             ServerGroup* cluster, Siblings* siblings);

  Task<void> handle(http::Request request, http::Exchange& exchange) override;

 private:
  using Answer = Result<api::Value>;
  Task<Answer> answer(const http::Request* request);
  bool allowed(const http::Request& request) const;
  Task<Answer> join(const http::Request* request);
  Task<Answer> node_certificate(const http::Request* request);
  Task<Answer> status(bool local);
  Task<Answer> servers(bool local);
  Task<Answer> encryption(const http::Request* request, std::string what);
  api::Value alone() const;

  Env env_;
  const ServerOptions& options_;
  const Identity& identity_;
  registry::Registry& registry_;
  Encryption& encryption_;
  const ServerSnapshots& snapshots_;
  ServerGroup* cluster_;
  Siblings* siblings_;
};

}  // namespace skiff::app
