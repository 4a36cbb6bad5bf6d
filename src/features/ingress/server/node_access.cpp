#include "server/extensions.hpp"

#include "config/gateway_references.hpp"
#include "config/reference_grant.hpp"
#include "nginx/annotations.hpp"
#include "server/stored_objects.hpp"

namespace skiff::ingress {
namespace {

// Whether one of the references that `from` makes leads to `to`, and is allowed to.
template <class References>
bool refers_to(const store::Store& store, const Referrer& from, const References& refs,
               const char* kind, const NamespacedName& to) {
  const auto is_target = [&](gatewayv1::ObjectReference ref) {
    return ref.name() == to.name && is_kind(ref, "", kind) && target_of(ref, from.ns) == to;
  };
  const auto grants_it = [&](gatewayv1::ReferenceGrant grant) {
    return grants_reference(grant, {kGatewayGroup, from.kind, from.ns, ""},
                            {"", kind, to.ns, to.name});
  };
  return std::ranges::any_of(refs, is_target) &&
         (from.ns == to.ns || any_stored<gatewayv1::ReferenceGrant>(
                                  store, kReferenceGrantKeys + to.ns + "/", grants_it));
}

bool is_needed_secret(const store::Store& store, const NamespacedName& key) {
  const auto ingress_uses_it = [&](networkingv1::Ingress ingress) {
    const auto tls = ingress.spec().tls();
    return (std::ranges::any_of(tls, [&](auto one) { return one.secret_name() == key.name; }) ||
            nginx::parse_annotations(ingress).secrets().contains(key.name)) &&
           has_builtin_class(store, ingress);
  };
  const auto gateway_uses_it = [&](gatewayv1::Gateway gateway) {
    return refers_to(store, {"Gateway", gateway.ns()}, certificate_refs(gateway), "Secret", key) &&
           has_builtin_class(store, gateway);
  };
  const auto set_uses_it = [&](gatewayv1::ListenerSet set) {
    return refers_to(store, {"ListenerSet", set.ns()}, certificate_refs(ListenerOwner(set.json())),
                     "Secret", key) &&
           has_builtin_class(store, set);
  };
  return any_stored<networkingv1::Ingress>(store, kIngressKeys + key.ns + "/", ingress_uses_it) ||
         any_stored<gatewayv1::Gateway>(store, kGatewayKeys, gateway_uses_it) ||
         any_stored<gatewayv1::ListenerSet>(store, kListenerSetKeys, set_uses_it);
}

bool is_needed_config_map(const store::Store& store, const NamespacedName& key) {
  const auto policy_uses_it = [&](gatewayv1::BackendTLSPolicy policy) {
    return refers_to(store, {"BackendTLSPolicy", policy.ns()},
                     policy.spec().validation().ca_certificate_refs(), "ConfigMap", key);
  };
  const auto gateway_uses_it = [&](gatewayv1::Gateway gateway) {
    return refers_to(store, {"Gateway", gateway.ns()}, client_ca_refs(gateway), "ConfigMap", key) &&
           has_builtin_class(store, gateway);
  };
  return any_stored<gatewayv1::BackendTLSPolicy>(store, kBackendPolicyKeys + key.ns + "/",
                                                 policy_uses_it) ||
         any_stored<gatewayv1::Gateway>(store, kGatewayKeys, gateway_uses_it);
}

}  // namespace

bool is_needed_by_nodes(const store::Store& store, std::string_view resource, const std::string& ns,
                        const std::string& name) {
  if (ns.empty() || name.empty()) return false;
  if (resource == "secrets") return is_needed_secret(store, {ns, name});
  return resource == "configmaps" && is_needed_config_map(store, {ns, name});
}

}  // namespace skiff::ingress
