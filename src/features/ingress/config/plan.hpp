// Translates Ingresses, Services and EndpointSlices into proxy configuration. Pure functions.
#pragma once

#include <string>
#include <vector>

#include "config/host_owners.hpp"
#include "skiff/api/views/discovery.hpp"
#include "skiff/lib/base/task.hpp"

namespace skiff::ingress {

// A pool's name says where its endpoints come from: "default/web:80" or "default/web:http".
// After "@", as in "default/@auth.example:443", is a host name or an IP address that the namespace
// uses. Namespaces do not share such pools, so each has limits of its own.
struct PoolSource {
  enum class Kind : std::uint8_t { service, host };

  NamespacedName service;  // for Kind::host, the namespace and the host
  std::string port;        // a number or a name of the Service's ports
  Kind kind = Kind::service;

  std::string name() const {
    return service.ns + (kind == Kind::host ? "/@" : "/") + service.name + ":" + port;
  }
  static PoolSource parse(const std::string& name);
};

// Routes depend on each other, so each change plans all of them again. Returns for how long changes
// are collected if the plan has this many parts: about ten times its CPU time, but at most 1 s.
Duration planning_period(std::size_t parts);

// "10.42.0.7:80", "[fd00::7]:80".
std::string authority_of(const std::string& address, std::string_view port);

// Returns a pool's ready endpoints or, if there are none, those that are terminating but still
// serving. At most `max` of them, and only those that are http::is_allowed_destination().
std::vector<std::string> endpoints_of(
    const PoolSource& pool, corev1::Service service,
    const std::vector<Ptr<api::discoveryv1::EndpointSlice>>& slices, std::size_t max = SIZE_MAX);

// A Secret with a certificate, and the hosts it is meant for; none: those it names itself.
struct CertificateUse {
  NamespacedName secret;
  std::vector<std::string> hosts;
  Claimant claimant;
};
std::vector<CertificateUse> certificates_of(networkingv1::Ingress ingress);

struct IngressPlan {
  std::vector<Route> routes;
  std::vector<CertificateUse> certificates;
  // Not served: they exceed a budget of their namespace, or are quarantined. Their hosts are
  // refused, or other routes would serve the paths that they restrict. If even the hosts exceed the
  // budget, they are not claimed, and refused only where the namespace has other routes.
  std::vector<Ptr<networkingv1::Ingress>> dropped;
  std::map<std::string, Ptr<networkingv1::Ingress>>
      policies;  // the Ingress of each policy that routes name
  // The hosts that ask for client certificates, and the policy whose CAs they name.
  std::map<std::string, std::string> client_auth_hosts;
  HostOwners owners;  // with the hosts that are refused
  std::vector<HostAssignment::Conflict> conflicts;
};
// `ingresses` are those that skiff serves, oldest first, and `claims` those of the Gateways. Rules
// for the hosts of others' Gateways are left out. Lets other tasks run between Ingresses.
Task<IngressPlan> plan_ingresses(std::vector<Ptr<networkingv1::Ingress>> ingresses,
                                 std::vector<HostClaim> claims, WebPorts ports);

}  // namespace skiff::ingress
