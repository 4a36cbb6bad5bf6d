// TLS settings of servers and clients. Keys and certificates are PEM text, and peers are verified
// by pki::TrustStore. TLS 1.3 and 1.2 only.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::http {

// A certificate chain (the root is optional) and its private key. Both empty: no identity.
struct TlsIdentity {
  std::string certificate_pem;
  std::string key_pem;
  bool empty() const noexcept { return certificate_pem.empty(); }
};

// Checks that the certificate and key can be parsed and match each other.
Result<void> check_identity(const TlsIdentity& identity);

struct TlsServerOptions {
  TlsIdentity identity;
  // Additional identities by lower-case SNI name (RFC 6066 section 3): "shop.example", or
  // "*.shop.example" for names exactly one label below. Names with the same pointer share the
  // parsed identity, which takes tens of kilobytes.
  std::map<std::string, std::shared_ptr<const TlsIdentity>> by_name;
  // CAs for client certificates; if empty, none is requested. A verified certificate appears as
  // ConnectionInfo::client_certificate. As in kube-apiserver, clients with a missing or untrusted
  // one are accepted as anonymous, and the handler decides what they may do.
  std::string client_ca_pem;
  // Further CAs that the request for a certificate names, but that are not trusted. If set, the
  // handler gets each client's ConnectionInfo::unverified_chain_pem. Requires `client_ca_pem`.
  std::string other_client_ca_pem;
  // SNI names, as in `by_name`, whose clients are asked for a certificate, and the CAs (PEM) that
  // the request names. The handler must verify ConnectionInfo::unverified_chain_pem itself, because
  // a request's host can differ from the SNI name. Not to be combined with `client_ca_pem`.
  std::map<std::string, std::string> request_certificate_for;
};

struct TlsClientOptions {
  std::string ca_pem;       // the only CAs trusted; empty: the system's
  TlsIdentity identity;     // client certificate, may be empty
  std::string server_name;  // expected name or IP address; empty: the URL's host
  // No verification at all: HTTPS probes, `--insecure-skip-tls-verify`.
  bool insecure_skip_verify = false;
  bool trust_system_too = false;  // in addition to ca_pem
};

}  // namespace skiff::http
