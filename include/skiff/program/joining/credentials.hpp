// What servers and agents both do with their certificates.
#pragma once

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/http/tls.hpp"
#include "skiff/lib/pki/certificate.hpp"

namespace skiff::joining {

struct KubeletIdentity {
  std::string client_ca_pem;  // authenticates the kubelet's clients
  pki::KeyPair serving;
  pki::KeyPair client;
};

inline http::TlsIdentity tls_identity(const pki::KeyPair& pair) {
  return {pair.certificate_pem, pair.key_pem};
}

// Returns a kubeconfig for `server`, with the client certificate `pair` under the name `user`.
std::string make_kubeconfig(const std::string& ca_pem, const std::string& user,
                            const pki::KeyPair& pair, const std::string& server);

// The certificate in `bundle_pem` that has this SHA-256. Fails with not_found.
Result<pki::Certificate> find_certificate(const std::string& bundle_pem,
                                          const std::string& fingerprint);

// A node renews its client and serving certificates together, so a failure counts for both. An
// `amount` of 0 creates the series, so that the first failure is an increase.
inline void count_renewal_errors(const Env& env, double amount) {
  if (env.metrics == nullptr) return;
  for (const char* name : {"kubelet_certificate_manager_client_expiration_renew_errors",
                           "kubelet_server_expiration_renew_errors"}) {
    env.metrics->counter(name, "Number of failed attempts to renew the node's certificates.")
        .add(amount);
  }
}

}  // namespace skiff::joining
