// Informers for Gateway API objects.
#include "config/gateway_informers.hpp"

#include <algorithm>

namespace skiff::ingress {

client::Ref gateway_kind(const char* plural, const char* version) {
  return {kGatewayGroup, version, plural};
}

std::vector<api::ObjectPtr> oldest_first(const client::Informer& informer) {
  std::vector<api::ObjectPtr> out;
  for (const auto& [key, object] : informer.all()) out.push_back(object);
  std::ranges::stable_sort(out, {}, [](const api::ObjectPtr& o) {
    return o->metadata()["creationTimestamp"].as_string();
  });
  return out;
}

GatewayInformers GatewayInformers::get(client::InformerFactory& own,
                                       client::InformerFactory& optional,
                                       client::Informer& namespaces, client::Informer& services) {
  return {own.get(gateway_kind("gatewayclasses")),
          own.get(gateway_kind("gateways")),
          own.get(gateway_kind("httproutes")),
          optional.get(gateway_kind("grpcroutes")),
          own.get(gateway_kind("referencegrants", "v1beta1")),
          namespaces,
          services};
}

GatewayInputs GatewayInformers::world() const {
  GatewayInputs world;
  world.classes = oldest_first(classes);
  world.gateways = oldest_first(gateways);
  world.routes = oldest_first(routes);
  std::ranges::move(oldest_first(grpc_routes), std::back_inserter(world.routes));
  world.grants = oldest_first(grants);
  world.namespace_labels = [&names = namespaces](const std::string& ns) -> const api::Value& {
    static const api::Value none;
    const api::ObjectPtr known = names.get("", ns);
    return known ? known->labels() : none;
  };
  world.has_service = [&known = services](const api::NamespacedName& key) {
    const api::ObjectPtr service = known.get(key);
    return service &&
           corev1::Service(service->root()).spec().type() != corev1::ServiceType::kExternalName;
  };
  world.certificate_problem = [](const api::NamespacedName&) { return std::string(); };
  return world;
}

}  // namespace skiff::ingress
