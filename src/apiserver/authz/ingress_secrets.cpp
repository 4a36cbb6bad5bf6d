#include "authz/ingress_secrets.hpp"

#include <algorithm>

#include "skiff/api/ingress_support.hpp"
#include "skiff/api/nginx_annotations.hpp"
#include "skiff/api/reference_grant.hpp"
#include "skiff/api/views/networking.hpp"
#include "skiff/registry/registry.hpp"

namespace skiff::apiserver {
namespace {

constexpr std::string_view kGatewayApi = "gateway.networking.k8s.io";

template <class Predicate>
bool any_object(const store::Store& store, const std::string& prefix, const Predicate& matches) {
  const auto page = store.range(store::Range::prefix(prefix));
  return page && std::ranges::any_of(page->items, [&](const store::ItemPtr& item) {
           return matches(*registry::object_of(item));
         });
}

bool is_served_ingress(const store::Store& store, const api::Object& ingress) {
  registry::ObjectPtr ingress_class;  // owns the text that is returned
  const auto controller_of = [&](std::string_view name) -> std::string_view {
    const auto item = store.get("/networking.k8s.io/ingressclasses/" + std::string(name));
    if (!item) return {};
    ingress_class = registry::object_of(*item);
    return api::networkingv1::IngressClass(ingress_class->root()).spec().controller();
  };
  return api::is_builtin_ingress(ingress.root(), controller_of);
}

// The Gateway API consists of CRDs, which have no typed views.
bool is_served_gateway(const store::Store& store, const api::Object& gateway) {
  const auto item = store.get("/gateway.networking.k8s.io/gatewayclasses/" +
                              gateway["spec"]["gatewayClassName"].as_string());
  return item && (*registry::object_of(*item))["spec"]["controllerName"].as_string() ==
                     api::kGatewayController;
}

bool has_certificate_ref(const api::Object& gateway, const std::string& ns,
                         const std::string& secret) {
  for (const api::Value& listener : gateway["spec"]["listeners"].items()) {
    if (listener["protocol"].as_string() != "HTTPS") continue;
    for (const api::Value& ref : listener["tls"]["certificateRefs"].items()) {
      const std::string& other = ref["namespace"].as_string();
      if (ref["group"].as_string().empty() && ref["kind"].as_string_or("Secret") == "Secret" &&
          ref["name"].as_string() == secret && (other.empty() ? gateway.ns() : other) == ns) {
        return true;
      }
    }
  }
  return false;
}

}  // namespace

bool is_needed_by_ingress(const store::Store& store, const std::string& ns,
                          const std::string& secret) {
  if (ns.empty() || secret.empty()) return false;
  const auto ingress_uses_it = [&](const api::Object& ingress) {
    const auto tls = api::networkingv1::Ingress(ingress.root()).spec().tls();
    return (std::ranges::any_of(tls, [&](auto one) { return one.secret_name() == secret; }) ||
            api::nginx::parse_annotations(ingress.root()).secrets().contains(secret)) &&
           is_served_ingress(store, ingress);
  };
  const auto gateway_uses_it = [&](const api::Object& gateway) {
    const auto grants_it = [&](const api::Object& grant) {
      return api::grants_reference(grant, {kGatewayApi, "Gateway", gateway.ns(), ""},
                                   {"", "Secret", ns, secret});
    };
    return has_certificate_ref(gateway, ns, secret) && is_served_gateway(store, gateway) &&
           (gateway.ns() == ns ||
            any_object(store, "/gateway.networking.k8s.io/referencegrants/" + ns + "/", grants_it));
  };
  return any_object(store, "/networking.k8s.io/ingresses/" + ns + "/", ingress_uses_it) ||
         any_object(store, "/gateway.networking.k8s.io/gateways/", gateway_uses_it);
}

}  // namespace skiff::apiserver
