// Runs a route's checks in order: client certificate, CORS preflight, body size, rate limits,
// then source ranges, basic authentication and external authentication.
#pragma once

#include "policy/admission.hpp"
#include "policy/client_certificates.hpp"
#include "policy/transports.hpp"
#include "routing/backends.hpp"

namespace skiff::ingress {

class AccessControl {
 public:
  // Password hashes run on `hashing`. The references must outlive *this.
  AccessControl(Env env, BlockingPool& hashing, const Policies& policies, Backends& backends,
                Transports& transports)
      : env_(env),
        hashing_(env.executor, hashing),
        policies_(policies),
        backends_(backends),
        transports_(transports),
        certificates_(env) {}

  // Takes an Admission with its request and route, and fills in the rest.
  Task<Verdict> admit(Admission* admission);

 private:
  Verdict check_before_authentication(Admission& admission);
  Task<Verdict> authenticate(Admission* admission);

  Env env_;
  SharedThread hashing_;
  const Policies& policies_;
  Backends& backends_;
  Transports& transports_;
  ClientCertificates certificates_;
  RateLimiter limiter_;
};

// Denies a body of `bytes` if it exceeds the limit of `policy`, which may be null.
Verdict check_body_size(const Policy* policy, std::uint64_t bytes);

}  // namespace skiff::ingress
