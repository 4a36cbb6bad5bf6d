#include "server/extensions.hpp"

#include "config/gateway.hpp"
#include "server/stored_objects.hpp"

namespace skiff::ingress {
namespace {

class WarningPlugin final : public registry::AdmissionPlugin {
 public:
  explicit WarningPlugin(const store::Store& store) : store_(store) {}

  bool handles(const api::Resource& resource) const override {
    return resource.group == "networking.k8s.io" || resource.group == kGatewayGroup ||
           resource.is("", "services");
  }

  Result<Verdict> validate(const registry::AdmissionRequest& request) override {
    if (!request.object || !request.target->subresource.empty()) return Verdict::admitted;
    for (std::string& warning : unsupported_in(*request.resource, *request.object).warnings()) {
      request.context->warn(std::move(warning));
    }
    return Verdict::admitted;
  }

 private:
  UnsupportedSettings unsupported_in(const api::Resource& resource, const Value& object) const {
    UnsupportedSettings out;
    if (resource.is("", "services")) {
      if (replaces_traefik()) out = unsupported_in_backend(corev1::Service(object));
    } else if (resource.is("networking.k8s.io", "ingresses")) {
      const networkingv1::Ingress ingress(object);
      const auto service_of = [&](const std::string& name) {
        return find_stored<corev1::Service>(store_, kServiceKeys + ingress.ns() + "/" + name);
      };
      if (has_builtin_class(store_, ingress)) out = unsupported_with_backends(ingress, service_of);
    } else if (resource.is("networking.k8s.io", "ingressclasses")) {
      const auto spec = networkingv1::IngressClass(object).spec();
      if (spec.controller() == kIngressController && spec.has_parameters()) {
        out.ignored.insert("spec.parameters");
      }
    } else if (resource.is(kGatewayGroup, "gatewayclasses")) {
      const gatewayv1::GatewayClass gateway_class(object);
      if (gateway_class.spec().controller_name() == kGatewayController) {
        out = unsupported_in_class(gateway_class);
      }
    } else if (resource.is(kGatewayGroup, "listenersets")) {
      if (has_builtin_class(store_, gatewayv1::ListenerSet(object))) {
        out = unsupported_in_gateway(ListenerOwner(object));
      }
    } else if (resource.is(kGatewayGroup, "backendtlspolicies")) {
      if (store_.get(kGatewayClassKeys + kGatewayClass).has_value()) {
        out = unsupported_in_policy(gatewayv1::BackendTLSPolicy(object));
      }
    } else if (resource.is(kGatewayGroup, "gateways")) {
      const gatewayv1::Gateway gateway(object);
      if (has_builtin_class(store_, gateway)) out = unsupported_in_gateway(gateway);
    } else if (resource.is(kGatewayGroup, "httproutes") ||
               resource.is(kGatewayGroup, "grpcroutes")) {
      const GatewayRoute route(object);
      if (may_have_builtin_parent(route)) out = unsupported_in_route(route);
    }
    return out;
  }

  // True if the built-in proxy is enabled and Traefik is not installed.
  bool replaces_traefik() const {
    return store_.get(kIngressClassKeys + kIngressClass).has_value() &&
           !store_.get(kIngressClassKeys + "traefik").has_value();
  }

  // A parent that does not exist yet may turn out to be built-in.
  bool may_have_builtin_parent(GatewayRoute route) const {
    return std::ranges::any_of(route.spec().parent_refs(), [&](gatewayv1::ParentReference parent) {
      std::string key = target_of(parent, route.ns()).to_string();
      if (parent.kind() == "ListenerSet") {
        const auto set = find_stored<gatewayv1::ListenerSet>(store_, kListenerSetKeys + key);
        if (!set) return true;
        key = target_of(set->spec().parent_ref(), set->ns()).to_string();
      } else if (!parent.kind().empty() && parent.kind() != "Gateway") {
        return false;
      }
      const auto gateway = find_stored<gatewayv1::Gateway>(store_, kGatewayKeys + key);
      return !gateway || has_builtin_class(store_, *gateway);
    });
  }

  const store::Store& store_;
};

}  // namespace

std::shared_ptr<registry::AdmissionPlugin> make_warning_plugin(const store::Store& store) {
  return std::make_shared<WarningPlugin>(store);
}

}  // namespace skiff::ingress
