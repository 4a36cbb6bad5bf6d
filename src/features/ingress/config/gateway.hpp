// The Gateway API (gateway.networking.k8s.io/v1: GatewayClass, Gateway, HTTPRoute, GRPCRoute, and
// v1beta1 ReferenceGrant): attaches routes to listeners and computes their status conditions. Pure
// functions.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "skiff/base/task.hpp"
#include "skiff/ingress/support.hpp"

namespace skiff::ingress {

inline constexpr const char* kGatewayGroup = "gateway.networking.k8s.io";

// The object that a parentRef, backendRef or certificateRef of an object in `ns` refers to.
template <class Reference>
NamespacedName target_of(Reference ref, const std::string& ns) {
  return {ref.namespace_().empty() ? ns : ref.namespace_(), ref.name()};
}

// All inputs of the evaluation, with objects ordered oldest first.
struct GatewayInputs {
  std::vector<Ptr<gatewayv1::GatewayClass>> classes;
  std::vector<Ptr<gatewayv1::Gateway>> gateways;
  std::vector<Ptr<gatewayv1::ReferenceGrant>> grants;
  std::vector<Ptr<GatewayRoute>> routes;
  std::function<Ptr<corev1::Namespace>(const std::string& name)> find_namespace;
  // False for an ExternalName Service, which could bypass ReferenceGrants (CVE-2021-25740).
  std::function<bool(const NamespacedName& service)> has_service;
  // Returns the error in a Secret's certificate, or "" if it is valid.
  std::function<std::string(const NamespacedName& secret)> certificate_error;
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
  Conditions conditions;
};

struct GatewayResult {
  Conditions conditions;
  std::vector<ListenerResult> listeners;
};

struct ParentResult {
  Document<gatewayv1::ParentReference> parent;  // the route's own parentRef
  Conditions conditions;
};

struct GatewayResults {
  std::map<NamespacedName, GatewayResult> gateways;
  std::map<std::string, std::vector<ParentResult>> routes;  // by route_name()
};

// "httproute/default/web" or "grpcroute/default/web".
std::string route_name(GatewayRoute route);

// Evaluates all Gateways of skiff's classes and the routes that refer to them. Lets other
// tasks run between objects.
Task<GatewayResults> evaluate_gateways(GatewayInputs inputs);

}  // namespace skiff::ingress
