// The HTTP clients that reach backends. Each combination of TLS settings has its own, so that a
// connection made with one Ingress's client certificate never serves another. Loop thread only.
#pragma once

#include <memory>

#include "policy/gateway_tls.hpp"
#include "policy/policy.hpp"
#include "routing/backends.hpp"
#include "skiff/lib/base/lru_map.hpp"
#include "skiff/lib/http/h2c_client.hpp"

namespace skiff::ingress {

inline constexpr Duration kConnectTimeout = 3s;  // the default; then another endpoint is tried

struct Transport {
  Transport(Env env, TaskGroup& group, const http::ClientOptions& options)
      : http1(env, options), http2(env, group, options) {}
  http::Client http1;
  http::H2cClient http2;
};
// Hold it for as long as a request uses it.
using TransportPtr = std::shared_ptr<Transport>;

class Transports {
 public:
  // HTTP/2 connections run in `group`.
  Transports(Env env, TaskGroup& group);

  // `policy` may be null. The server's certificate is verified only if the policy says so.
  TransportPtr get(const Policy* policy, const Endpoint& endpoint, bool tls);
  // For a BackendTLSPolicy, which always verifies the server's certificate.
  TransportPtr get(const NamedTls& tls);

 private:
  static constexpr std::size_t kMaxTransports = 256;

  Env env_;
  TaskGroup& group_;
  TransportPtr plain_;  // no TLS, default timeout
  LruMap<TransportPtr> others_{kMaxTransports};
};

}  // namespace skiff::ingress
