// The cluster's PKI in DATA_DIR/pki. Keys and certificates are created on first start, and renewed
// at startup and while the server runs (certificate rotation).
#pragma once

#include <functional>
#include <string>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/http/tls.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/program/daemon/options.hpp"
#include "skiff/program/joining/credentials.hpp"

namespace skiff::membership {

struct Identity {
  std::string ca_pem;            // the signing CA first, then the other trusted ones
  std::string published_ca_pem;  // for kubeconfigs and pods; see Trust
  std::string client_ca_pem;     // CAs trusted for client authentication
  pki::KeyPair server;           // the API server's
  pki::KeyPair admin;            // O=system:masters: the kubeconfig's user
  pki::KeyPair kubelet;          // the kubelet's serving certificate
  pki::KeyPair kubelet_client;   // the API server, as the kubelet's client
  pki::KeyPair peer;             // this server, to the other servers: O=skiff:servers
  // The front proxy client certificate for API aggregation. Aggregated API servers trust its holder
  // to assert user identities, so its CA signs nothing else.
  pki::KeyPair front_proxy;
  std::string front_proxy_ca_pem;
  std::string service_account_key_pem;
  std::vector<pki::PublicKey> other_service_account_keys;  // accepted during a rotation
  std::string permanent_id;                                // see read_permanent_id()
  std::string cluster_id;  // hex SHA-256 of the CA certificate, as in join tokens
  WallTime renew_at{};     // when the first of the certificates is to be replaced

  joining::KubeletIdentity for_kubelet() const { return {ca_pem, kubelet, kubelet_client}; }
};

// Loads or creates the certificates. One is reissued if it lacks an address or name of the API, is
// due for renewal, is corrupt, or does not match its key (an interrupted renewal). Blocks.
Result<Identity> load_or_create_identity(const Env& env, const daemon::ServerOptions& options,
                                         const std::string& service_ip);

// Renews certificates well before they expire and passes the full set to the callback. Runs until
// cancelled.
Task<void> rotate_identity(Env env, daemon::ServerOptions options, std::string service_ip,
                           WallTime renew_at, std::function<void(const Identity&)> renewed);

}  // namespace skiff::membership
