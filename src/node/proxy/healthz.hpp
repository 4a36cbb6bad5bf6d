// kube-proxy's health endpoints, which external load balancers use to select nodes (KEP-3836).
//
// /livez returns 200 while is_healthy(), else 503. /healthz also fails while the Node is
// being deleted, so that load balancers drain it. With the standard health port, the status port on
// 127.0.0.1 is open too, where programs on the node read /proxyMode.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "skiff/api/object.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/http/server.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::proxy {

class Healthz final : public http::Handler {
 public:
  Healthz(Env env, std::string address, std::uint16_t port, const char* mode)
      : env_(env), address_(std::move(address)), port_(port), mode_(mode) {}

  // Does nothing for port 0. A port in use is logged.
  void listen();
  Task<void> stop();
  void record_sync(bool succeeded);
  // True, also before the first sync, unless syncs have been failing for a minute.
  bool is_healthy() const;
  void set_node(api::corev1::Node node);

  Task<void> handle(http::Request request, http::Exchange& exchange) override;

 private:
  void open(const std::string& address, std::uint16_t port);

  Env env_;
  std::string address_;
  std::uint16_t port_;
  const char* mode_;
  std::vector<std::unique_ptr<http::Server>> servers_;
  WallTime last_updated_{};
  TimePoint healthy_until_ = TimePoint::max();
  bool eligible_ = true;
};

// Health-check node ports: an external load balancer uses them to check whether this node has an
// endpoint of a Service with externalTrafficPolicy Local (spec.healthCheckNodePort).
//
// GET on the port returns 200 while there is one and the proxy is healthy, else 503, with the
// number in the body and in X-Load-Balancing-Endpoint-Weight.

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
