// The Gateway API (gateway.networking.k8s.io/v1: GatewayClass, Gateway, HTTPRoute, GRPCRoute, and
// v1beta1 ReferenceGrant): attaches routes to listeners and computes their status conditions. Pure
// functions.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "skiff/api/object.hpp"
#include "skiff/base/task.hpp"
#include "skiff/ingress/support.hpp"

namespace skiff::ingress {

inline constexpr const char* kGatewayGroup = "gateway.networking.k8s.io";

// All inputs of the evaluation, with objects ordered oldest first.
struct GatewayInputs {
  std::vector<api::ObjectPtr> classes, gateways, grants;
  std::vector<api::ObjectPtr> routes;  // HTTPRoutes and GRPCRoutes
  std::function<const api::Value&(const std::string& ns)> namespace_labels;
  // False for an ExternalName Service, which could bypass ReferenceGrants (CVE-2021-25740).
  std::function<bool(const api::NamespacedName& service)> has_service;
  // Returns the error in a Secret's certificate, or "" if it is valid.
  std::function<std::string(const api::NamespacedName& secret)> certificate_problem;
};

// A status condition without timestamps.
struct Condition {
  std::string type;
  bool good = true;  // the condition's status; for Conflicted, true means a problem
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
  api::Value parent;  // the route's own parentRef
  Conditions conditions;
};

struct GatewayResults {
  std::map<api::NamespacedName, GatewayResult> gateways;
  std::map<std::string, std::vector<ParentResult>> routes;  // by route_name()
};

// "httproute/default/web" or "grpcroute/default/web".
std::string route_name(const api::Object& route);

// Evaluates all Gateways of skiff's classes and the routes that refer to them. Lets other
// tasks run between objects.
Task<GatewayResults> evaluate_gateways(GatewayInputs world);

}  // namespace skiff::ingress
