// skiff's cluster management endpoints below /skiff/v1/:
//
//   GET    ca                  the CA certificate, time and cluster settings; unauthenticated.
//                              ?memberOf=ID: the caller's cluster has a member at this address
//   POST   join                adds a server; requires a valid token (join.hpp)
//   POST   node-certificate    renews an expired node certificate; requires its private key
//   GET    status              servers, roles, lag and measured readiness; ?local=true: only this
//                              server's view, without contacting the others
//   DELETE servers/NAME        removes a server
//   GET    upgrade             the cluster version, and which versions each member supports
//   POST   upgrade/finalize    raises the cluster version if all members support a newer one
//   GET    encryption          key IDs and the state of key rotation; ?local=true: only the source
//                              of this server's root keys
//   POST   encryption/rotate   requests a new data key; encryption/rotate-root: a new root key
//   POST   encryption/reload   reloads the root keys from their file or command
//   GET    next-root-key       requires a server's client certificate
//
// All but the first three and the last are authorized by the API server, as non-resource URLs.
#pragma once

#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/program/membership/key_rotation.hpp"
#include "skiff/program/membership/member_files.hpp"
#include "skiff/program/membership/membership.hpp"

namespace skiff::server {

class ClusterApi final : public http::Handler {
 public:
  // Path prefixes for clients without API credentials; the handlers verify the request.
  static constexpr std::string_view kBootstrapPaths[] = {
      "/skiff/v1/ca", "/skiff/v1/join", "/skiff/v1/node-certificate",
      membership::KeyRotation::kNextRootKeyPath, membership::kMemberKeysPath};
  // Path prefixes that must only be reachable through ApiServer::mount().
  static constexpr std::string_view kAuthorizedPaths[] = {
      "/skiff/v1/status", "/skiff/v1/servers/", "/skiff/v1/upgrade", "/skiff/v1/encryption"};

  // The references outlive this. `feature_gates` is compared with the other servers' flag.
  ClusterApi(Env env, const daemon::NodeOptions& options, const membership::Identity& identity,
             registry::Registry& registry, membership::Encryption& encryption,
             membership::ClusterMembership& membership, std::string feature_gates = "");

  Task<void> handle(http::Request request, http::Exchange& exchange) override;
  // `extend` adds what only this server knows to a status, which may be the leader's.
  void extend_status(std::function<Task<void>(api::Value* status)> extend) {
    extend_status_ = std::move(extend);
  }
  // The caller starts it.
  membership::KeyRotation& key_rotation() noexcept { return key_rotation_; }

 private:
  using Response = Result<api::Value>;
  Task<Response> dispatch(const http::Request* request);
  Task<Response> join(const http::Request* request);
  Task<Response> node_certificate(const http::Request* request);
  Task<Response> remove_server(std::string name);
  Task<Response> upgrade(bool finalize);
  void note_other_cluster(const http::Request& request);
  Task<Response> status(bool local);
  Task<cmdutil::ClusterStatus> servers(bool local);
  Task<void> measure_readiness(cmdutil::ClusterStatus* report);
  Task<Response> encryption(const http::Request* request);

  Env env_;
  const daemon::NodeOptions& options_;
  const std::string feature_gates_;
  const membership::Identity& identity_;
  registry::Registry& registry_;
  membership::Encryption& encryption_;
  membership::ClusterMembership& membership_;
  membership::KeyRotation key_rotation_;
  IsolatedCalls key_reads_{env_};
  std::function<Task<void>(api::Value*)> extend_status_;
  std::string other_cluster_;  // a warning for the status, until the following time
  TimePoint other_cluster_until_{};
};

}  // namespace skiff::server
