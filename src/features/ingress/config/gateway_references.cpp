#include "config/gateway_references.hpp"

#include "skiff/features/ingress/editors/gateway.hpp"

namespace skiff::ingress {
namespace {

constexpr std::size_t kMaxAncestors = 16;  // the CRD's limit

Condition unresolved(std::string reason, std::string message) {
  return {"ResolvedRefs", false, std::move(reason), std::move(message)};
}

corev1::ServicePort tcp_port_of(corev1::Service service, std::int64_t number) {
  return service.spec().ports().find_if([number](corev1::ServicePort port) {
    return port.port() == number &&
           (port.protocol().empty() || port.protocol() == corev1::Protocol::kTCP);
  });
}

}  // namespace

gatewayv1::FrontendTLSValidation frontend_validation(gatewayv1::Gateway gateway,
                                                     std::int64_t port) {
  const auto frontend = gateway.spec().tls().frontend();
  for (const auto entry : frontend.per_port()) {
    if (entry.port() == port) return entry.tls().validation();
  }
  return frontend.default_().validation();
}

std::vector<gatewayv1::ObjectReference> certificate_refs(ListenerOwner owner) {
  std::vector<gatewayv1::ObjectReference> out;
  const auto backend = owner.spec().tls().backend();
  if (backend.has_client_certificate_ref()) out.push_back(backend.client_certificate_ref());
  for (const auto listener : owner.spec().listeners()) {
    if ((listener.protocol() != "HTTPS" && listener.protocol() != "TLS") ||
        listener.tls().mode() == "Passthrough") {
      continue;
    }
    for (const auto ref : listener.tls().certificate_refs()) out.push_back(ref);
  }
  return out;
}

std::vector<gatewayv1::ObjectReference> client_ca_refs(gatewayv1::Gateway gateway) {
  const auto frontend = gateway.spec().tls().frontend();
  std::vector<gatewayv1::ObjectReference> out;
  for (const auto ref : frontend.default_().validation().ca_certificate_refs()) out.push_back(ref);
  for (const auto port : frontend.per_port()) {
    for (const auto ref : port.tls().validation().ca_certificate_refs()) out.push_back(ref);
  }
  return out;
}

void GatewayReferences::add(const Ptr<gatewayv1::ReferenceGrant>& grant) {
  grants_.set(grant->key().to_string(), *grant);
}

std::optional<Condition> GatewayReferences::check_grant(const Referrer& from, const char* kind,
                                                        const NamespacedName& to) const {
  if (from.ns == to.ns || grants_.allows(from.kind, from.ns, kind, to)) return std::nullopt;
  return unresolved("RefNotPermitted",
                    "No ReferenceGrant in " + to.ns + " allows the " + kind + " " + to.name);
}

Condition GatewayReferences::check_backend(const Referrer& from,
                                           gatewayv1::BackendObjectReference backend) const {
  const NamespacedName key = target_of(backend, from.ns);
  if (!is_kind(backend, "", "Service")) {
    return unresolved("InvalidKind", "A backendRef must refer to a Service");
  }
  if (auto refusal = check_grant(from, "Service", key)) return *refusal;
  const Ptr<corev1::Service> service = inputs_.find_service(key);
  // An ExternalName Service could bypass ReferenceGrants (CVE-2021-25740).
  if (!service || service->spec().type() == corev1::ServiceType::kExternalName) {
    return unresolved("BackendNotFound", "The Service " + key.to_string() +
                                             " does not exist or has the type ExternalName");
  }
  if (!tcp_port_of(*service, backend.port()).is_set()) {
    return unresolved("BackendNotFound", fmt::format("The Service {} has no TCP port {}",
                                                     key.to_string(), backend.port()));
  }
  return resolved_refs();
}

Condition GatewayReferences::check_certificate(const Referrer& from,
                                               gatewayv1::ObjectReference secret,
                                               const char* reason) const {
  const NamespacedName key = target_of(secret, from.ns);
  if (!is_kind(secret, "", "Secret")) return unresolved(reason, "A certificate must be a Secret");
  if (auto refusal = check_grant(from, "Secret", key)) return *refusal;
  const std::string problem = inputs_.certificate_error ? inputs_.certificate_error(key) : "";
  if (problem.empty()) return resolved_refs();
  return unresolved(reason, "Secret " + key.to_string() + ": " + problem);
}

Condition GatewayReferences::check_ca_bundles(const Referrer& from,
                                              ListView<gatewayv1::ObjectReference> refs,
                                              const char* kind_reason,
                                              std::vector<NamespacedName>& usable) const {
  Condition out = resolved_refs();
  for (const auto ref : refs) {
    const NamespacedName key = target_of(ref, from.ns);
    if (!is_kind(ref, "", "ConfigMap")) {
      out = unresolved(kind_reason, "A caCertificateRef must refer to a ConfigMap");
    } else if (auto refusal = check_grant(from, "ConfigMap", key)) {
      out = *refusal;
    } else if (const std::string problem = inputs_.ca_error ? inputs_.ca_error(key) : "";
               !problem.empty()) {
      out = unresolved("InvalidCACertificateRef", "ConfigMap " + key.to_string() + ": " + problem);
    } else {
      usable.push_back(key);
    }
  }
  return out;
}

void GatewayReferences::add(const Ptr<gatewayv1::BackendTLSPolicy>& object) {
  Policy& policy = policies_[object->key()];
  policy.object = object;
  policy.accepted = {"Accepted", true, "Accepted", "The policy is accepted"};
  policy.refs = check_ca_bundles({"BackendTLSPolicy", object->ns()},
                                 object->spec().validation().ca_certificate_refs(), "InvalidKind",
                                 policy.ca_bundles);
  for (const auto ref : object->spec().target_refs()) {
    if (!is_kind(ref, "", "Service")) {
      policy.accepted = {"Accepted", false, "Invalid", "A targetRef must refer to a Service"};
      continue;
    }
    const NamespacedName key{object->ns(), ref.name()};
    const Ptr<corev1::Service> service = inputs_.find_service(key);
    const auto is_section = [&](corev1::ServicePort p) { return p.name() == ref.section_name(); };
    Target& target = targets_[key];
    target.policies.push_back(&policy);
    const Policy* winner = target.by_port_name.emplace(ref.section_name(), &policy).first->second;
    if (winner != &policy) {
      policy.accepted = {"Accepted", false, "Conflicted",
                         "The policy " + winner->object->name() + " takes precedence"};
    } else if (ref.has_section_name() && service &&
               std::ranges::none_of(service->spec().ports(), is_section)) {
      policy.accepted = {"Accepted", false, "TargetNotFound",
                         "The Service " + key.name + " has no port named " + ref.section_name()};
    }
  }
  if (std::string rejection = unsupported_in_policy(*object).rejection_message();
      !rejection.empty()) {
    policy.ca_bundles.clear();
    policy.accepted = {"Accepted", false, "Invalid", std::move(rejection)};
  } else if (policy.ca_bundles.empty()) {
    policy.accepted = {"Accepted", false, "NoValidCACertificate",
                       "No CA certificate is valid, so requests to the targets fail"};
  }
}

const GatewayReferences::Policy* GatewayReferences::policy_of(const NamespacedName& service,
                                                              std::int64_t port) const {
  const auto target = targets_.find(service);
  if (target == targets_.end()) return nullptr;
  const auto& by_name = target->second.by_port_name;
  const Ptr<corev1::Service> object = inputs_.find_service(service);
  auto found = by_name.find(tcp_port_of(*object, port).name());
  if (found == by_name.end()) found = by_name.find("");
  return found == by_name.end() ? nullptr : found->second;
}

const GatewayReferences::Policy* GatewayReferences::use_backend(const NamespacedName& gateway,
                                                                const NamespacedName& service,
                                                                std::int64_t port) {
  const auto target = targets_.find(service);
  if (target != targets_.end() && target->second.gateways.size() < kMaxAncestors &&
      target->second.gateways.insert(gateway).second) {
    for (Policy* policy : target->second.policies) {
      if (!result_budget_.take(service.ns, kRouteBytes)) break;
      policy->gateways.insert(gateway);
    }
  }
  return policy_of(service, port);
}

std::map<NamespacedName, std::vector<ParentResult>> GatewayReferences::policy_results() const {
  std::map<NamespacedName, std::vector<ParentResult>> out;
  for (const auto& [key, policy] : policies_) {
    for (const NamespacedName& gateway : policy.gateways) {
      if (out[key].size() == kMaxAncestors) break;
      ParentResult& result = out[key].emplace_back();
      result.parent.edit().set_group(kGatewayGroup).set_kind("Gateway");
      result.parent.edit().set_name(gateway.name).set_namespace(gateway.ns);
      result.conditions = {policy.accepted, policy.refs};
    }
  }
  return out;
}

}  // namespace skiff::ingress
