// Reads this server's copy of the objects that admission and authorization depend on. Use only on
// the event loop.
#pragma once

#include <algorithm>
#include <string>

#include "skiff/api/ingress_support.hpp"
#include "skiff/api/views/gateway.hpp"
#include "skiff/api/views/networking.hpp"
#include "skiff/registry/registry.hpp"

namespace skiff::ingress {

// Prefixes of storage keys, which are followed by "NAME" or "NAMESPACE/NAME".
inline const std::string kServiceKeys = "/core/services/";
inline const std::string kIngressKeys = "/networking.k8s.io/ingresses/";
inline const std::string kIngressClassKeys = "/networking.k8s.io/ingressclasses/";
inline const std::string kGatewayKeys = "/gateway.networking.k8s.io/gateways/";
inline const std::string kGatewayClassKeys = "/gateway.networking.k8s.io/gatewayclasses/";
inline const std::string kReferenceGrantKeys = "/gateway.networking.k8s.io/referencegrants/";

// Null if there is none.
template <class T>
api::Ptr<T> find_stored(const store::Store& store, const std::string& key) {
  const Result<store::ItemPtr> item = store.get(key);
  return api::Ptr<T>(item ? registry::object_of(*item) : nullptr);
}

template <class T, class Predicate>
bool any_stored(const store::Store& store, const std::string& prefix, const Predicate& matches) {
  const auto page = store.range(store::Range::prefix(prefix));
  return page && std::ranges::any_of(page->items, [&](const store::ItemPtr& item) {
           return matches(*api::Ptr<T>(registry::object_of(item)));
         });
}

inline bool has_builtin_class(const store::Store& store, api::networkingv1::Ingress ingress) {
  api::Ptr<api::networkingv1::IngressClass> found;  // owns the text that is returned
  return api::is_builtin_ingress(ingress.json(), [&](std::string_view name) -> std::string_view {
    found =
        find_stored<api::networkingv1::IngressClass>(store, kIngressClassKeys + std::string(name));
    return found->spec().controller();
  });
}

inline bool has_builtin_class(const store::Store& store, api::gatewayv1::Gateway gateway) {
  const std::string key = kGatewayClassKeys + gateway.spec().gateway_class_name();
  return find_stored<api::gatewayv1::GatewayClass>(store, key)->spec().controller_name() ==
         api::kGatewayController;
}

}  // namespace skiff::ingress
