// Which Ingresses and Gateways the built-in proxy serves. Pure.
#pragma once

#include <functional>
#include <string>

#include "skiff/features/ingress/api_types.hpp"

namespace skiff::ingress {

// spec.controller of the IngressClasses that skiff serves, and the name of the built-in class.
inline constexpr const char* kIngressController = "skiff.io/ingress";
inline constexpr const char* kIngressClass = "skiff";
// spec.controllerName of the GatewayClasses that skiff serves, and the name of the built-in class.
inline constexpr const char* kGatewayController = "skiff.io/gateway";
inline constexpr const char* kGatewayClass = "skiff";

// spec.ingressClassName, or else the legacy class annotation.
inline const api::String& ingress_class_of(networkingv1::Ingress ingress) {
  const auto& name = ingress.spec().ingress_class_name();
  return name.empty() ? ingress.annotations()["kubernetes.io/ingress.class"] : name;
}

// spec.controller of the IngressClass `name`; "" when there is no such class.
using ControllerOf = std::function<std::string(const std::string& name)>;

// Decides by the Ingress's class or the legacy class annotation. For compatibility, "traefik" (k3s)
// and "nginx" (most tutorials) are also served, unless an IngressClass of that name exists for
// another controller.
inline bool is_builtin_ingress(networkingv1::Ingress ingress, const ControllerOf& controller_of) {
  const auto& name = ingress_class_of(ingress);
  if (name.empty()) return false;
  const std::string controller = controller_of(name);
  if (!controller.empty()) return controller == kIngressController;
  return name == kIngressClass || name == "traefik" || name == "nginx";
}

}  // namespace skiff::ingress
