// IngressClass matching.
#include "skiff/ingress/classes.hpp"

namespace skiff::ingress {

bool is_ours(const api::Value& ingress, const ControllerOf& controller_of) {
  std::string_view name = ingress["spec"]["ingressClassName"].as_string();
  if (name.empty()) {
    name = ingress["metadata"]["annotations"]["kubernetes.io/ingress.class"].as_string();
  }
  if (name.empty()) return false;
  const std::string_view controller = controller_of(name);
  if (!controller.empty()) return controller == kController;
  return name == kClass || name == "traefik" || name == "nginx";
}

}  // namespace skiff::ingress
