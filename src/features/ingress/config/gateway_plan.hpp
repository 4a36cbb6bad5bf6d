// Translates Gateways and their routes into ingress proxy configuration. Pure functions.
#pragma once

#include "config/gateway_references.hpp"
#include "config/plan.hpp"
#include "skiff/lib/base/lifetime.hpp"

namespace skiff::ingress {

struct GatewayPlan {
  std::vector<Route> routes;  // incomplete for the controller
  std::vector<GatewayListener> listeners;
  std::map<std::string, TlsSource> tls;  // by the names that routes and listeners use
  std::map<std::uint16_t, bool> ports;   // ports to open, and whether each uses TLS
  struct Certificate {
    std::uint16_t port = 0;
    CertificateUse use;  // the host "" makes it the port's default
  };
  std::vector<Certificate> certificates;
  std::vector<HostClaim> claims;  // on the ports that Ingresses use too
  GatewayResults results;
};

// `web_ports`: where the listeners of ports 80 and 443 are served on this node. Lets other tasks
// run between objects.
Task<GatewayPlan> plan_gateways(GatewayInputs inputs, WebPorts web_ports);

// Returns the intersection of a listener's and a route's hostname, or nullopt. "" matches every
// host.
std::optional<std::string_view> common_host(std::string_view listener SKIFF_LIFETIMEBOUND,
                                            std::string_view route SKIFF_LIFETIMEBOUND);

// Where a backendRef leads, as in WeightedBackend. The pool is "" if it cannot be used.
struct BackendTarget {
  std::string pool, tls;
};
using ResolveBackend = std::function<BackendTarget(gatewayv1::BackendObjectReference)>;

// Routes of one HTTPRoute, GRPCRoute or TLSRoute for every host of `hosts`, without their ports and
// listener. A backend that cannot be used gets its share of the requests and answers 500, as the
// Gateway API requires.
std::vector<Route> routes_of(GatewayRoute object, const std::vector<std::string_view>& hosts,
                             const ResolveBackend& resolve);

}  // namespace skiff::ingress
