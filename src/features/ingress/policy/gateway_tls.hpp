// The TLS settings of Gateways, and the checks that tie a request to its TLS connection.
#pragma once

#include "policy/verdict.hpp"
#include "routing/router.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/lru_map.hpp"

namespace skiff::ingress {

struct NamedTls {
  std::string id;  // never reused, so caches can use it in their keys
  TlsSettings settings;
};
using NamedTlsPtr = std::shared_ptr<const NamedTls>;

class GatewayTls {
 public:
  explicit GatewayTls(Env env) : env_(env) {}

  void update(const Updates<TlsSettings>& settings);
  NamedTlsPtr find(const std::string& name) const;  // null if there is none

  // Whether the client's certificate, or its lack of one, is acceptable to `listener`.
  bool admits(const GatewayListener& listener, const http::ConnectionInfo& connection);
  // Refuses a request on a connection that was made for another listener, or that its listener does
  // not admit. A connection can outlive the settings that it was made with. `route` may be null.
  Verdict check(const http::Request& request, const Router& router, const Route* route);

 private:
  struct Verification {
    bool valid = false;
    TimePoint expires{};
  };
  static constexpr std::size_t kMaxCached = 1024;

  Env env_;
  std::uint64_t last_id_ = 0;
  std::map<std::string, NamedTlsPtr> settings_;
  LruMap<Verification> verified_{kMaxCached};
};

}  // namespace skiff::ingress
