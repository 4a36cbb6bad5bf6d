// Informers for Gateway API objects, used by the nodes that serve them and by the controller that
// writes their status. Use only on one strand.
#pragma once

#include <algorithm>
#include <vector>

#include "config/gateway_ports.hpp"
#include "skiff/api/client/typed_informer.hpp"

namespace skiff::ingress {

// A resource of the Gateway API, by its plural.
client::Ref gateway_resource(const char* plural, const char* version = "v1");

// Returns the objects oldest first, because the older object wins a conflict.
template <class T>
std::vector<Ptr<T>> oldest_first(client::TypedInformer<T> informer) {
  std::vector<Ptr<T>> listed = informer.list();
  // Looking up a timestamp costs many times more than comparing it.
  std::vector<std::pair<std::string_view, std::size_t>> order;
  order.reserve(listed.size());
  for (const Ptr<T>& object : listed)
    order.emplace_back(object->metadata().creation_timestamp(), order.size());
  std::ranges::sort(order);
  std::vector<Ptr<T>> out;
  out.reserve(listed.size());
  for (const auto& [created, position] : order) out.push_back(std::move(listed[position]));
  return out;
}

// Whether a change of an object may change the evaluation of Gateways. Either may be null.
template <class T>
bool affects_gateways(const Ptr<T>& before, const Ptr<T>& now) {
  if (!before || !now) return true;
  if constexpr (std::same_as<decltype(now->spec()), gatewayv1::GatewaySpec> ||
                std::same_as<decltype(now->spec()), gatewayv1::ListenerSetSpec>) {
    if (port_records(before->status()) != port_records(now->status())) return true;
  }
  return before->uid() != now->uid() || before->spec() != now->spec() ||
         before->labels() != now->labels() || before->deleting() != now->deleting();
}

struct GatewayInformers {
  client::TypedInformer<gatewayv1::GatewayClass> classes;
  client::TypedInformer<gatewayv1::Gateway> gateways;
  client::TypedInformer<GatewayRoute> http_routes;
  client::TypedInformer<gatewayv1::ReferenceGrant> grants;
  // These four never sync if older CRDs from another source are installed.
  client::TypedInformer<GatewayRoute> grpc_routes, tls_routes;
  client::TypedInformer<gatewayv1::ListenerSet> listener_sets;
  client::TypedInformer<gatewayv1::BackendTLSPolicy> backend_policies;
  client::TypedInformer<corev1::Namespace> namespaces;
  client::TypedInformer<corev1::Service> services;

  // Where each informer comes from, so that they can start at different times.
  struct Factories {
    client::InformerFactory& gateways;
    client::InformerFactory& optional_kinds;
    client::InformerFactory& other_gateway_kinds;
    client::InformerFactory& namespaces;
    client::InformerFactory& services;
  };
  explicit GatewayInformers(const Factories& from);

  // Calls `visit` with each TypedInformer of the Gateway API.
  void for_each_gateway_kind(const auto& visit) const {
    visit(classes);
    visit(gateways);
    visit(http_routes);
    visit(grpc_routes);
    visit(tls_routes);
    visit(grants);
    visit(listener_sets);
    visit(backend_policies);
  }

  // Waits for those of the optional kinds that the API serves, whose informers have been started.
  // An evaluation without the policies, for example, would send requests in plain text.
  Task<void> wait_for_optional_kinds(Env env, client::Client* client) const;

  // Returns the current cache contents, valid as long as the informers.
  GatewayInputs inputs() const;
};

}  // namespace skiff::ingress
