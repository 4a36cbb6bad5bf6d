// The TLS settings of a server's own port, and of its connections to kubelets.
#pragma once

#include "skiff/program/joining/credentials.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "skiff/program/server/access_options.hpp"

namespace skiff::server {

inline http::TlsServerOptions api_tls(const membership::Identity& identity,
                                      const AccessOptions& access) {
  http::TlsServerOptions tls;
  tls.identity = joining::tls_identity(identity.server);
  tls.client_ca_pem = identity.client_ca_pem;
  tls.other_client_ca_pem = access.settings.authentication.request_header.ca_pem;
  return tls;
}

inline http::TlsClientOptions kubelet_client_tls(const membership::Identity& identity) {
  http::TlsClientOptions tls;
  tls.ca_pem = identity.ca_pem;
  tls.identity = joining::tls_identity(identity.kubelet_client);
  return tls;
}

}  // namespace skiff::server
