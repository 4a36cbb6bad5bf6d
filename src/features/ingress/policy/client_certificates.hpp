// Verifies client certificates for each request, against the CAs of the host that it names. The TLS
// handshake only collects them: a connection or a resumed session may carry requests for any host.
#pragma once

#include "policy/policy.hpp"
#include "skiff/lib/base/lru_map.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::ingress {

class ClientCertificates {
 public:
  explicit ClientCertificates(Env env) : env_(env) {}

  // `policy` has `client_auth`. Adds the ssl-client-* headers to `to_backend`.
  Verdict check(const Policy& policy, const http::Request& request, const Route& route,
                HeaderChanges& to_backend);

 private:
  struct Verification {
    std::string error;  // "": the chain is valid
    std::string subject, issuer;
    TimePoint expires{};
  };
  static constexpr std::size_t kMaxCached = 1024;

  const Verification& verify(const Policy& policy, const std::string& chain_pem);

  Env env_;
  LruMap<Verification> cache_{kMaxCached};
};

}  // namespace skiff::ingress
