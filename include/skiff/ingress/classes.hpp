// IngressClass matching: decides which Ingresses skiff serves. Pure functions.
#pragma once

#include <functional>
#include <string_view>

#include "skiff/api/object.hpp"

namespace skiff::ingress {

// spec.controller of the IngressClasses that skiff serves, and the name of the built-in class.
inline constexpr const char* kController = "skiff.io/ingress";
inline constexpr const char* kClass = "skiff";

// spec.controller of the IngressClass `name`; "" when there is no such class.
using ControllerOf = std::function<std::string_view(std::string_view name)>;

// Decides by the Ingress's class or the legacy class annotation. For compatibility, "traefik" (k3s)
// and "nginx" (most tutorials) are also served, unless an IngressClass of that name exists for
// another controller.
bool is_ours(const api::Value& ingress, const ControllerOf& controller_of);

}  // namespace skiff::ingress
