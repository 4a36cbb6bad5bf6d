// Resolves the references of Gateway API objects to Services, Secrets and ConfigMaps, and finds the
// BackendTLSPolicy of a backend. Pure.
#pragma once

#include <optional>
#include <tuple>

#include "config/gateway.hpp"
#include "config/namespace_budget.hpp"
#include "config/reference_grant.hpp"

namespace skiff::ingress {

// The objects from which a node builds TlsSettings.
struct TlsSource {
  std::string ns;                          // whose budget they count against
  std::vector<NamespacedName> ca_bundles;  // ConfigMaps
  std::string server_name;
  std::optional<NamespacedName> client_certificate;  // a Secret
};

inline Condition resolved_refs() {
  return {"ResolvedRefs", true, "ResolvedRefs", "All references are resolved"};
}

// The client certificate validation that applies to a Gateway's HTTPS listeners on `port`.
gatewayv1::FrontendTLSValidation frontend_validation(gatewayv1::Gateway gateway, std::int64_t port);

// The references to Secrets that the proxy would use, and to ConfigMaps with the CAs of clients.
std::vector<gatewayv1::ObjectReference> certificate_refs(ListenerOwner owner);
std::vector<gatewayv1::ObjectReference> client_ca_refs(gatewayv1::Gateway gateway);

// The object that makes a reference.
struct Referrer {
  std::string kind, ns;
};

// The check methods return the condition ResolvedRefs.
class GatewayReferences {
 public:
  // `inputs` outlives *this. Add its grants and policies, in their order, before anything else.
  explicit GatewayReferences(const GatewayInputs& inputs) : inputs_(inputs) {}
  void add(const Ptr<gatewayv1::ReferenceGrant>& grant);
  void add(const Ptr<gatewayv1::BackendTLSPolicy>& policy);

  Condition check_backend(const Referrer& from, gatewayv1::BackendObjectReference backend) const;
  // `reason` is that of an invalid Secret.
  Condition check_certificate(const Referrer& from, gatewayv1::ObjectReference secret,
                              const char* reason) const;
  // Adds the usable ones to `usable`. `kind_reason` is the reason for an unsupported kind.
  Condition check_ca_bundles(const Referrer& from, ListView<gatewayv1::ObjectReference> refs,
                             const char* kind_reason, std::vector<NamespacedName>& usable) const;

  struct Policy {
    Ptr<gatewayv1::BackendTLSPolicy> object;
    Condition accepted, refs;
    std::vector<NamespacedName> ca_bundles;  // empty if connections must fail
    std::set<NamespacedName> gateways;       // whose routes use one of its targets
  };
  // Returns the policy for a Service's port, or null, and notes that `gateway` uses the Service.
  const Policy* use_backend(const NamespacedName& gateway, const NamespacedName& service,
                            std::int64_t port);
  const Policy* policy_of(const NamespacedName& service, std::int64_t port) const;
  std::map<NamespacedName, std::vector<ParentResult>> policy_results() const;

 private:
  // Returns the refusal of a reference into another namespace that no grant allows.
  std::optional<Condition> check_grant(const Referrer& from, const char* kind,
                                       const NamespacedName& to) const;

  struct Target {
    std::map<std::string, const Policy*> by_port_name;  // "": the whole Service
    std::vector<Policy*> policies;                      // including those that lose a conflict
    std::set<NamespacedName> gateways;
  };

  const GatewayInputs& inputs_;
  GrantIndex grants_;
  std::map<NamespacedName, Policy> policies_;
  std::map<NamespacedName, Target> targets_;  // by Service
  NamespaceBudget result_budget_;  // a policy that exceeds it applies, but its status is incomplete
};

}  // namespace skiff::ingress
