// Which settings of Ingresses, Gateways and their routes the built-in proxy does not implement.
// Shared by the proxy, API warnings, Events and `skiff check`. Pure.
// Sources: the annotation references of ingress-nginx and Traefik; the Gateway API reference.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "skiff/features/ingress/classes.hpp"

namespace skiff::ingress {

// The Service annotation that selects the protocol towards its endpoints.
inline constexpr const char* kTraefikScheme = "traefik.ingress.kubernetes.io/service.serversscheme";

// Names of annotations, filters or fields that are not implemented.
struct UnsupportedSettings {
  std::set<std::string> restricting;  // may restrict access, so the traffic is refused
  std::set<std::string> ignored;
  std::map<std::string, std::string> invalid;  // with the reason; the traffic is refused

  bool refuses() const { return !restricting.empty() || !invalid.empty(); }
  // Messages that name them; "" if there are none.
  std::string rejection_message() const;
  std::string ignored_message() const;
  std::vector<std::string> warnings() const;  // those that are not empty
};

// An unimplemented annotation of ingress-nginx or Traefik is restricting unless it is known not to
// be. The implemented ones are in nginx/annotations.hpp.
UnsupportedSettings unsupported_in_ingress(networkingv1::Ingress ingress);
// Traefik reads some annotations from the Service behind a route.
UnsupportedSettings unsupported_in_backend(corev1::Service service);
// The Service `name` in the Ingress's namespace; null when there is none.
using ServiceOf = std::function<Ptr<corev1::Service>(const std::string& name)>;
// The same as unsupported_in_ingress(), and the settings of its backends. For messages: a long list
// is cut short.
UnsupportedSettings unsupported_with_backends(networkingv1::Ingress ingress,
                                              const ServiceOf& service_of);
UnsupportedSettings unsupported_in_route_rule(gatewayv1::HTTPRouteRule rule);
UnsupportedSettings unsupported_in_route(GatewayRoute route);  // all rules
UnsupportedSettings unsupported_in_listener(gatewayv1::Listener listener);
// With all of its listeners. Also takes a ListenerSet.
UnsupportedSettings unsupported_in_gateway(gatewayv1::Gateway gateway);
UnsupportedSettings unsupported_in_class(gatewayv1::GatewayClass gateway_class);
UnsupportedSettings unsupported_in_policy(gatewayv1::BackendTLSPolicy policy);

}  // namespace skiff::ingress
