// Certificate chains and keys in OpenSSL's form, which takes many times the memory of their PEM.
#pragma once

#include "pem.hpp"
#include "skiff/lib/http/tls.hpp"

namespace skiff::http {

// Immutable, so threads may share it.
class ParsedIdentity {
 public:
  // Fails unless a session can use the identity.
  static Result<std::shared_ptr<const ParsedIdentity>> parse(const TlsIdentity& identity);
  // The same, through a cache of bounded size that all servers of the process share. An identity
  // stays in it while anybody holds it, so there is one copy for any number of connections.
  static Result<std::shared_ptr<const ParsedIdentity>> cached(const TlsIdentity& identity);

  // Makes it the session's only identity.
  Result<void> use_for(SSL& session) const;
  WallTime not_before() const { return time_of(X509_get0_notBefore(chain_.front().get())); }

 private:
  std::vector<X509Ptr> chain_;
  PkeyPtr key_;
};

}  // namespace skiff::http
