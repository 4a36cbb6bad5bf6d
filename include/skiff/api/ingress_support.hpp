// Which Ingresses the built-in proxy serves, and which settings of Ingresses, Gateways and
// HTTPRoutes it does not implement. Shared by the proxy, API warnings and Events. Pure.
// Sources: the annotation references of ingress-nginx and Traefik; the Gateway API reference.
#pragma once

#include <functional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/object.hpp"

namespace skiff::api {

// spec.controller of the IngressClasses that skiff serves, and the name of the built-in class.
inline constexpr const char* kIngressController = "skiff.io/ingress";
inline constexpr const char* kIngressClass = "skiff";
// spec.controllerName of the GatewayClasses served here.
inline constexpr const char* kGatewayController = "skiff.io/gateway";

// The annotations that are implemented.
inline constexpr const char* kRewriteTarget = "nginx.ingress.kubernetes.io/rewrite-target";
inline constexpr const char* kUseRegex = "nginx.ingress.kubernetes.io/use-regex";
inline constexpr const char* kForceSslRedirect = "nginx.ingress.kubernetes.io/force-ssl-redirect";

// The only use of capture groups in kRewriteTarget that is implemented: a path that ends with
// kPathRemainder and a target that ends with "$2".
inline constexpr std::string_view kPathRemainder = "(/|$)(.*)";
bool is_prefix_rewrite(std::string_view path, std::string_view target);

// spec.controller of the IngressClass `name`; "" when there is no such class.
using ControllerOf = std::function<std::string_view(std::string_view name)>;

// Decides by the Ingress's class or the legacy class annotation. For compatibility, "traefik" (k3s)
// and "nginx" (most tutorials) are also served, unless an IngressClass of that name exists for
// another controller.
bool is_builtin_ingress(const Value& ingress, const ControllerOf& controller_of);

// Names of annotations, filters or fields that are not implemented.
struct UnsupportedSettings {
  std::set<std::string> restricting;  // may restrict access, so the traffic is refused
  std::set<std::string> ignored;

  // Messages that name them; "" if there are none.
  std::string rejection_message() const;
  std::string ignored_message() const;
  std::vector<std::string> warnings() const;  // those that are not empty
};

// An annotation of ingress-nginx or Traefik is restricting unless it is known not to be.
UnsupportedSettings unsupported_in_ingress(const Value& ingress);
UnsupportedSettings unsupported_in_route_rule(const Value& rule);
UnsupportedSettings unsupported_in_http_route(const Value& route);  // all rules
UnsupportedSettings unsupported_in_listener(const Value& gateway, const Value& listener);
UnsupportedSettings unsupported_in_gateway(const Value& gateway);  // all listeners

}  // namespace skiff::api
