// Health-check node ports: an external load balancer uses them to check whether this node has an
// endpoint of a Service with externalTrafficPolicy Local (spec.healthCheckNodePort).
//
// GET on the port returns 200 while there is one and the proxy is healthy, else 503, with the
// number in the body and in X-Load-Balancing-Endpoint-Weight.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "skiff/api/object.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::proxy {

class Healthz;

struct Health {
  std::uint16_t port = 0;
  std::size_t endpoints = 0;  // ready ones on this node
  bool operator==(const Health&) const = default;
};
using HealthMap = std::map<api::NamespacedName, Health>;  // by Service

class HealthPorts {
 public:
  // With `v6`, accepts both IPv4 and IPv6 clients. `proxy` must outlive this.
  HealthPorts(Env env, const Healthz& proxy, bool v6);
  ~HealthPorts();  // after stop()

  // Opens and closes ports to match `wanted`. A port in use is logged and retried on the next call.
  // `addresses` are those to listen on; unset: all.
  Task<void> sync(HealthMap wanted, std::optional<std::vector<netlink::IpAddress>> addresses);
  Task<void> stop();

 private:
  class Port;
  Env env_;
  const Healthz& proxy_;
  std::string wildcard_;
  using Key = std::pair<api::NamespacedName, std::string>;  // Service and address
  std::map<Key, std::unique_ptr<Port>> ports_;
};

}  // namespace skiff::proxy
