// Informers for Gateway API objects.
#include "config/gateway_informers.hpp"

#include "skiff/lib/base/backoff.hpp"

namespace skiff::ingress {

client::Ref gateway_resource(const char* plural, const char* version) {
  return {kGatewayGroup, version, plural};
}

GatewayInformers::GatewayInformers(const Factories& from)
    : classes(from.other_gateway_kinds.get(gateway_resource("gatewayclasses"))),
      gateways(from.gateways.get(gateway_resource("gateways"))),
      http_routes(from.other_gateway_kinds.get(gateway_resource("httproutes"))),
      grants(from.other_gateway_kinds.get(gateway_resource("referencegrants", "v1beta1"))),
      grpc_routes(from.optional_kinds.get(gateway_resource("grpcroutes"))),
      tls_routes(from.optional_kinds.get(gateway_resource("tlsroutes"))),
      listener_sets(from.optional_kinds.get(gateway_resource("listenersets"))),
      backend_policies(from.optional_kinds.get(gateway_resource("backendtlspolicies"))),
      namespaces(from.namespaces),
      services(from.services) {}

Task<void> GatewayInformers::wait_for_optional_kinds(Env env, client::Client* client) const {
  const std::vector<client::Informer*> optional = {&grpc_routes.untyped(), &tls_routes.untyped(),
                                                   &listener_sets.untyped(),
                                                   &backend_policies.untyped()};
  client::ListOptions first_page;
  first_page.limit = 1;
  for (client::Informer* informer : optional) {
    for (Backoff backoff(10ms, 5s); !informer->synced();) {
      const auto listed = co_await client->list(informer->ref(), first_page);
      if (!listed && listed.error().code == Code::not_found) break;
      if (!informer->synced()) co_await env.clock->sleep_for(backoff.next());
    }
  }
}

GatewayInputs GatewayInformers::inputs() const {
  GatewayInputs out;
  out.classes = oldest_first(classes);
  out.gateways = oldest_first(gateways);
  out.routes = oldest_first(http_routes);
  std::ranges::move(oldest_first(grpc_routes), std::back_inserter(out.routes));
  std::ranges::move(oldest_first(tls_routes), std::back_inserter(out.routes));
  out.listener_sets = oldest_first(listener_sets);
  out.backend_policies = oldest_first(backend_policies);
  out.grants = oldest_first(grants);
  out.find_namespace = [cache = namespaces](const std::string& name) {
    return cache.get("", name);
  };
  out.find_service = [cache = services](const NamespacedName& key) { return cache.get(key); };
  return out;
}

}  // namespace skiff::ingress
