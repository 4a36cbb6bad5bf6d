// An agent node's certificates in DATA_DIR/pki: TLS bootstrapping and certificate rotation.
//
// The first is requested with a join token, and later ones with the current certificate. All are
// ordinary CertificateSigningRequests, visible with kubectl get csr.
#pragma once

#include <string>

#include "options/options.hpp"
#include "skiff/api/value.hpp"
#include "skiff/base/env.hpp"
#include "skiff/client/http_client.hpp"
#include "skiff/pki/certificate.hpp"

namespace skiff::app {

struct NodeIdentity {
  std::string ca_pem;
  pki::KeyPair client;   // system:node:NAME, to the API server
  pki::KeyPair serving;  // the node API's
  api::Value settings;   // the cluster's ranges and domain, as cluster_settings() has them

  // When the first of the two certificates is to be replaced.
  WallTime renew_at() const;
  // Whether the client certificate is good then: neither expired nor, by that clock, yet to come.
  bool good_at(WallTime when) const;
  // The API at `server`, as this node.
  client::ClusterAccess access(const std::string& server) const;
};

// What the data directory holds. not_found: this node has not joined yet. conflict: it belongs to a
// server, or to a node of another name. Blocking.
Result<NodeIdentity> load_node_identity(const ServerOptions& options);

// Joins with options.token the cluster whose server at options.server said `words`
// (AgentServers::first_words). Fails with one line for the user.
Task<Result<NodeIdentity>> join_as_node(Env env, ServerOptions options, api::Value words);

// New certificates for those of `old` that are due; `all`: for both. An expired one is good enough
// for that, as long as the cluster has a Node of this name.
Task<Result<NodeIdentity>> renew_node_identity(Env env, ServerOptions options, NodeIdentity old,
                                               bool all);

// Every server's certificate says it, whatever address it is reached by.
inline constexpr const char* kServerName = "kubernetes";

}  // namespace skiff::app
