// The Gateway API (gateway.networking.k8s.io/v1: GatewayClass, Gateway, HTTPRoute, and v1beta1
// ReferenceGrant): which routes belong to which listeners, and what their statuses say of it. Pure.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "skiff/api/ingress_support.hpp"
#include "skiff/api/object.hpp"

namespace skiff::ingress {

inline constexpr const char* kGatewayGroup = "gateway.networking.k8s.io";
using api::kGatewayController;
// The GatewayClass that every cluster has.
inline constexpr const char* kGatewayClass = "skiff";

// All that the verdicts depend on, the oldest objects first.
struct GatewayWorld {
  std::vector<api::ObjectPtr> classes, gateways, routes, grants;
  std::function<const api::Value&(const std::string& ns)> namespace_labels;
  std::function<bool(const api::NamespacedName& service)> has_service;
  // What is wrong with the certificate in a Secret; "": nothing.
  std::function<std::string(const api::NamespacedName& secret)> certificate_problem;
};

// A condition without its times.
struct Verdict {
  std::string type;
  bool good = true;  // the condition's status, which for Conflicted is bad news
  std::string reason, message;
  bool operator==(const Verdict&) const = default;
};
using Verdicts = std::vector<Verdict>;

struct ListenerVerdict {
  std::string name;
  std::vector<std::string> kinds;  // of routes it takes
  std::size_t routes = 0;          // attached
  Verdicts conditions;
};

struct GatewayVerdict {
  Verdicts conditions;
  std::vector<ListenerVerdict> listeners;
};

struct ParentVerdict {
  api::Value parent;  // the route's own parentRef
  Verdicts conditions;
};

struct GatewayVerdicts {
  std::map<api::NamespacedName, GatewayVerdict> gateways;
  std::map<api::NamespacedName, std::vector<ParentVerdict>> routes;
};

// Of all Gateways whose class is skiff's, and of the HTTPRoutes that name them.
GatewayVerdicts judge_gateways(const GatewayWorld& world);

// The CustomResourceDefinitions of the kinds above.
std::vector<api::Value> gateway_definitions();

}  // namespace skiff::ingress
