#include "write/ingress_warnings.hpp"

#include <algorithm>

#include "skiff/api/ingress_support.hpp"

namespace skiff::registry {
namespace {

constexpr std::string_view kGatewayApiGroup = "gateway.networking.k8s.io";

bool has_builtin_ingress_class(const Core& core, const Value& ingress) {
  std::string controller;
  return api::is_builtin_ingress(ingress, [&](std::string_view name) -> std::string_view {
    const ItemPtr item = core.find("networking.k8s.io", "ingressclasses", "", name);
    if (item) controller = (*object_of(item))["spec"]["controller"].as_string();
    return controller;
  });
}

// True if the built-in proxy is enabled and Traefik is not installed.
bool replaces_traefik(const Core& core) {
  return core.find("networking.k8s.io", "ingressclasses", "", api::kIngressClass) &&
         !core.find("networking.k8s.io", "ingressclasses", "", "traefik");
}

bool has_builtin_gateway_class(const Core& core, const Value& gateway) {
  const ItemPtr item = core.find(kGatewayApiGroup, "gatewayclasses", "",
                                 gateway["spec"]["gatewayClassName"].as_string());
  return item &&
         (*object_of(item))["spec"]["controllerName"].as_string() == api::kGatewayController;
}

// A Gateway that does not exist yet may turn out to be built-in.
bool may_have_builtin_parent(const Core& core, const Value& route) {
  return std::ranges::any_of(route["spec"]["parentRefs"].items(), [&](const Value& parent) {
    if (parent["kind"].as_string_or("Gateway") != "Gateway") return false;
    const std::string_view ns =
        parent["namespace"].as_string_or(route["metadata"]["namespace"].as_string());
    const ItemPtr item = core.find(kGatewayApiGroup, "gateways", ns, parent["name"].as_string());
    return !item || has_builtin_gateway_class(core, object_of(item)->root());
  });
}

}  // namespace

void warn_about_unsupported_routing(const Call& call, const Value& doc) {
  if (!call.target.subresource.empty()) return;
  const api::Resource& kind = call.resource;
  api::UnsupportedSettings settings;
  if (kind.is("networking.k8s.io", "ingresses") && has_builtin_ingress_class(call.core, doc)) {
    settings = api::unsupported_with_backends(doc, [&](const std::string& name) {
      const ItemPtr item =
          call.core.find("", "services", doc["metadata"]["namespace"].as_string(), name);
      return item ? object_of(item)->root() : Value();
    });
  } else if (kind.is("", "services") && replaces_traefik(call.core)) {
    settings = api::unsupported_in_backend(doc);
  } else if (kind.is("networking.k8s.io", "ingressclasses")) {
    const Value& spec = doc["spec"];
    if (spec["controller"].as_string() == api::kIngressController && spec.has("parameters")) {
      settings.ignored.insert("spec.parameters");
    }
  } else if (kind.is(kGatewayApiGroup, "gatewayclasses")) {
    const Value& spec = doc["spec"];
    if (spec["controllerName"].as_string() == api::kGatewayController &&
        spec.has("parametersRef")) {
      settings.ignored.insert("spec.parametersRef");
    }
  } else if (kind.is(kGatewayApiGroup, "gateways") && has_builtin_gateway_class(call.core, doc)) {
    settings = api::unsupported_in_gateway(doc);
  } else if ((kind.is(kGatewayApiGroup, "httproutes") || kind.is(kGatewayApiGroup, "grpcroutes")) &&
             may_have_builtin_parent(call.core, doc)) {
    settings = api::unsupported_in_http_route(doc);
  }
  for (std::string& warning : settings.warnings()) call.warn(std::move(warning));
}

}  // namespace skiff::registry
