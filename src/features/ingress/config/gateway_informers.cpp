// Informers for Gateway API objects.
#include "config/gateway_informers.hpp"

#include <algorithm>

namespace skiff::ingress {

client::Ref gateway_kind(const char* plural, const char* version) {
  return {kGatewayGroup, version, plural};
}

GatewayInformers::GatewayInformers(const Factories& from)
    : classes(from.other_gateway_kinds.get(gateway_kind("gatewayclasses"))),
      gateways(from.gateways.get(gateway_kind("gateways"))),
      http_routes(from.other_gateway_kinds.get(gateway_kind("httproutes"))),
      grpc_routes(from.grpc_routes.get(gateway_kind("grpcroutes"))),
      grants(from.other_gateway_kinds.get(gateway_kind("referencegrants", "v1beta1"))),
      namespaces(from.namespaces),
      services(from.services) {}

GatewayInputs GatewayInformers::world() const {
  GatewayInputs world;
  world.classes = oldest_first(classes);
  world.gateways = oldest_first(gateways);
  world.routes = oldest_first(http_routes);
  std::ranges::move(oldest_first(grpc_routes), std::back_inserter(world.routes));
  world.grants = oldest_first(grants);
  world.find_namespace = [cache = namespaces](const std::string& name) {
    return cache.get("", name);
  };
  world.has_service = [cache = services](const NamespacedName& key) {
    const Ptr<corev1::Service> service = cache.get(key);
    return service && service->spec().type() != corev1::ServiceType::kExternalName;
  };
  world.certificate_problem = [](const api::NamespacedName&) { return std::string(); };
  return world;
}

}  // namespace skiff::ingress
