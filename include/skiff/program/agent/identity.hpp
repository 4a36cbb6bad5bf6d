// An agent node's certificates in DATA_DIR/pki: TLS bootstrapping and certificate rotation.
//
// The first is requested with a join token, and later ones with the current certificate. All are
// ordinary CertificateSigningRequests, visible with kubectl get csr.
#pragma once

#include <string>

#include "skiff/api/client/http_client.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/program/daemon/node_options.hpp"
#include "skiff/program/joining/token.hpp"

namespace skiff::agent {

struct NodeIdentity {
  std::string ca_pem;    // the signing CA first, then the other trusted ones
  pki::KeyPair client;   // system:node:NAME, to the API server
  pki::KeyPair serving;  // for the kubelet API
  api::Value settings;   // the cluster's ranges and domain, as shared_settings() has them
  bool saved = true;     // false: the files may hold older certificates, or mismatched keys

  // When the first of the two certificates is to be replaced.
  WallTime renew_at() const;
  // Returns true if `when` is within the client certificate's validity period.
  bool valid_at(WallTime when) const;
  // Returns true if the serving certificate has the node's current addresses.
  bool has_addresses(const daemon::NodeOptions& options) const;
  // The settings with which this node connects to `server`.
  client::ClusterAccess access(const std::string& server) const;
};

// Loads the identity from the data directory. Fails with not_found if the node has not joined, and
// with conflict if the directory belongs to a server or another node. Damaged credentials are
// restored from the kubeconfig; if that fails too, the code is invalid. `serving` and `settings`
// are empty if they have to be requested again. Blocks.
Result<NodeIdentity> load_node_identity(const daemon::NodeOptions& options);
// Returns `token`. If it is a pre-shared secret and the node has joined before, the result
// accepts only the CA of that cluster; fails with invalid if that CA is lost. Blocks.
Result<std::string> token_for_joining(const daemon::NodeOptions& options, const std::string& token);
// Writes both certificates and sets `identity.saved`. Logs a failure. Blocks.
void save_node_certificates(const daemon::NodeOptions& options, NodeIdentity& identity);
Result<void> save_node_settings(const daemon::NodeOptions& options, const api::Value& settings);

// Joins through the URL `server`. `server_info` is the result of
// ServerList::handshake. Errors are one user-facing line.
Task<Result<NodeIdentity>> join_as_node(Env env, daemon::NodeOptions options, std::string server,
                                        std::string join_token, joining::ServerInfo server_info);

// Renews the certificates of `old` that are due, or both if `all`. An expired certificate can be
// renewed as long as the Node exists. Succeeds even if the certificates cannot be saved.
Task<Result<NodeIdentity>> renew_node_identity(Env env, daemon::NodeOptions options,
                                               std::string server, NodeIdentity old, bool all);

// A name in every server's certificate, independent of its address.
inline constexpr const char* kServerName = "kubernetes";

}  // namespace skiff::agent
