// Informers for Gateway API objects.
#include "config/gateway_informers.hpp"

#include <algorithm>

namespace skiff::ingress {

client::Ref gateway_resource(const char* plural, const char* version) {
  return {kGatewayGroup, version, plural};
}

GatewayInformers::GatewayInformers(const Factories& from)
    : classes(from.other_gateway_kinds.get(gateway_resource("gatewayclasses"))),
      gateways(from.gateways.get(gateway_resource("gateways"))),
      http_routes(from.other_gateway_kinds.get(gateway_resource("httproutes"))),
      grpc_routes(from.grpc_routes.get(gateway_resource("grpcroutes"))),
      grants(from.other_gateway_kinds.get(gateway_resource("referencegrants", "v1beta1"))),
      namespaces(from.namespaces),
      services(from.services) {}

GatewayInputs GatewayInformers::inputs() const {
  GatewayInputs out;
  out.classes = oldest_first(classes);
  out.gateways = oldest_first(gateways);
  out.routes = oldest_first(http_routes);
  std::ranges::move(oldest_first(grpc_routes), std::back_inserter(out.routes));
  out.grants = oldest_first(grants);
  out.find_namespace = [cache = namespaces](const std::string& name) {
    return cache.get("", name);
  };
  out.has_service = [cache = services](const NamespacedName& key) {
    const Ptr<corev1::Service> service = cache.get(key);
    return service && service->spec().type() != corev1::ServiceType::kExternalName;
  };
  out.certificate_error = [](const api::NamespacedName&) { return std::string(); };
  return out;
}

}  // namespace skiff::ingress
