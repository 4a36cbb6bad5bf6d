#include "server/node_secrets.hpp"

#include "config/gateway.hpp"
#include "config/reference_grant.hpp"
#include "nginx/annotations.hpp"
#include "server/stored_objects.hpp"

namespace skiff::ingress {
namespace {

bool has_certificate_ref(gatewayv1::Gateway gateway, const std::string& ns,
                         const std::string& secret) {
  for (const auto listener : gateway.spec().listeners()) {
    if (listener.protocol() != "HTTPS") continue;
    for (const auto ref : listener.tls().certificate_refs()) {
      if (ref.group().empty() && (ref.kind().empty() || ref.kind() == "Secret") &&
          ref.name() == secret && target_of(ref, gateway.ns()).ns == ns) {
        return true;
      }
    }
  }
  return false;
}

}  // namespace

bool is_needed_by_nodes(const store::Store& store, const std::string& ns,
                        const std::string& secret) {
  if (ns.empty() || secret.empty()) return false;
  const auto ingress_uses_it = [&](networkingv1::Ingress ingress) {
    const auto tls = ingress.spec().tls();
    return (std::ranges::any_of(tls, [&](auto one) { return one.secret_name() == secret; }) ||
            nginx::parse_annotations(ingress).secrets().contains(secret)) &&
           has_builtin_class(store, ingress);
  };
  const auto gateway_uses_it = [&](gatewayv1::Gateway gateway) {
    const auto grants_it = [&](gatewayv1::ReferenceGrant grant) {
      return grants_reference(grant, {kGatewayGroup, "Gateway", gateway.ns(), ""},
                              {"", "Secret", ns, secret});
    };
    return has_certificate_ref(gateway, ns, secret) && has_builtin_class(store, gateway) &&
           (gateway.ns() == ns || any_stored<gatewayv1::ReferenceGrant>(
                                      store, kReferenceGrantKeys + ns + "/", grants_it));
  };
  return any_stored<networkingv1::Ingress>(store, kIngressKeys + ns + "/", ingress_uses_it) ||
         any_stored<gatewayv1::Gateway>(store, kGatewayKeys, gateway_uses_it);
}

}  // namespace skiff::ingress
