// The Gateway API (gateway.networking.k8s.io/v1: GatewayClass, Gateway, ListenerSet, HTTPRoute,
// GRPCRoute, TLSRoute, BackendTLSPolicy, and v1beta1 ReferenceGrant): the inputs and results of
// their evaluation (gateway_plan.hpp).
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "skiff/features/ingress/support.hpp"

namespace skiff::ingress {

inline constexpr const char* kGatewayGroup = "gateway.networking.k8s.io";

// The value of the managed-by labels of the Services and EndpointSlices of Gateways.
inline constexpr const char* kGatewayManager = "gateway-controller.skiff";
inline constexpr const char* kSliceManagerLabel = "endpointslice.kubernetes.io/managed-by";

// A Gateway or a ListenerSet. Their listeners and their status have the same shape.
using ListenerOwner = gatewayv1::Gateway;

// An absent group or kind matches.
template <class Reference>
bool is_kind(Reference ref, std::string_view group, std::string_view kind) {
  return (!ref.has_group() || ref.group() == group) && (!ref.has_kind() || ref.kind() == kind);
}

// The object that a parentRef, backendRef or certificateRef of an object in `ns` refers to.
template <class Reference>
NamespacedName target_of(Reference ref, const std::string& ns) {
  return {ref.namespace_().empty() ? ns : ref.namespace_(), ref.name()};
}

// All inputs of the evaluation, with objects ordered oldest first.
struct GatewayInputs {
  std::vector<Ptr<gatewayv1::GatewayClass>> classes;
  std::vector<Ptr<gatewayv1::Gateway>> gateways;
  std::vector<Ptr<gatewayv1::ListenerSet>> listener_sets;
  std::vector<Ptr<gatewayv1::ReferenceGrant>> grants;
  std::vector<Ptr<gatewayv1::BackendTLSPolicy>> backend_policies;
  std::vector<Ptr<GatewayRoute>> routes;
  std::function<Ptr<corev1::Namespace>(const std::string& name)> find_namespace;
  std::function<Ptr<corev1::Service>(const NamespacedName& service)> find_service;
  // These return the error in a Secret's certificate or a ConfigMap's CAs, or "" if it is valid.
  // Nodes leave them unset, and check when they load the objects.
  std::function<std::string(const NamespacedName& secret)> certificate_error;
  std::function<std::string(const NamespacedName& config_map)> ca_error;
  // Only the controller allocates own ports (gateway_ports.hpp). Nodes use those in the status.
  bool allocates_ports = false;
};

// A status condition without timestamps.
struct Condition {
  std::string type;
  bool status = true;  // for Conflicted, true means a problem
  std::string reason, message;
  bool operator==(const Condition&) const = default;
};
using Conditions = std::vector<Condition>;

struct ListenerResult {
  std::string name;
  std::vector<std::string> kinds;  // supported route kinds
  std::size_t routes = 0;          // number of attached routes
  std::uint16_t proxy_port = 0;    // at which the Gateway's addresses reach it; 0: none
  Conditions conditions;
};

// Of a Gateway or a ListenerSet.
struct GatewayResult {
  Conditions conditions;
  std::vector<ListenerResult> listeners;
  // The rest is only for Gateways.
  std::size_t listener_sets = 0;  // accepted ones
  bool on_nodes = false;          // the nodes' addresses serve all of its listeners
  // The ports of its Service, and the ports of the nodes that they lead to. Empty: it needs none.
  std::map<std::uint16_t, std::uint16_t> own_ports;
  bool lacks_own_ports = false;   // they ran short, and its namespace is among those with the most
  std::string requested_address;  // for that Service; "": any
};

// A route's parent, or a policy's ancestor.
struct ParentResult {
  Document<gatewayv1::ParentReference> parent;  // of a route: its own parentRef
  Conditions conditions;
};

struct GatewayResults {
  std::map<NamespacedName, GatewayResult> gateways, listener_sets;
  std::map<NamespacedName, std::vector<ParentResult>> backend_policies;
  std::map<std::string, std::vector<ParentResult>> routes;  // by route_name()
  // The inputs that a budget of their namespace has refused, and why. Only for the controller.
  std::vector<std::pair<api::ObjectView, const char*>> over_budget;
};

// Such as "httproute/default/web".
std::string route_name(GatewayRoute route);

}  // namespace skiff::ingress
