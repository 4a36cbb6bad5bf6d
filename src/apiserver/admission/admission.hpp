// The API server's admission control, which runs before a write is committed.
#pragma once

#include "admission/policies.hpp"
#include "admission/webhooks.hpp"
#include "authz/authorizer.hpp"
#include "skiff/registry/admission.hpp"
#include "skiff/registry/admission_settings.hpp"

namespace skiff::apiserver {

class AdmissionChain final : public registry::Admission {
 public:
  // `own_node`: the node in this server's process; "" for none.
  AdmissionChain(Env env, registry::Registry& registry, Authorizer& authorizer,
                 std::string own_node)
      : registry_(registry),
        authorizer_(authorizer),
        own_node_(std::move(own_node)),
        client_(env, registry),
        converter_(env, client_),
        policies_(registry, authorizer, converter_),
        webhooks_(env, registry, authorizer, client_, converter_) {}

  Task<Result<void>> authorize(const User* user, std::string_view verb,
                               const registry::Target* target,
                               const registry::ListOptions* options) override;

  // Permissions that depend on the document: granting roles (RBAC, "Privilege escalation
  // prevention"), approving and signing certificates.
  Task<Result<void>> permit(const registry::AdmissionRequest* request) override;
  std::optional<Result<void>> try_permit(const registry::AdmissionRequest& request) override;

  bool has_hooks(registry::Operation operation, const registry::Target& target) override;
  Task<Result<void>> mutate(registry::AdmissionRequest request) override;
  Task<Result<void>> validate(registry::AdmissionRequest request) override;
  Task<Result<std::vector<api::Value>>> convert(api::ResourcePtr to,
                                                std::vector<api::Value> documents) override;

 private:
  bool has(registry::Plugin plugin) const { return registry_.options().admission->has(plugin); }
  Result<void> check_permissions(AccessChecks& checks, const registry::AdmissionRequest& request);
  Result<void> admit_certificate(AccessChecks& checks, const registry::AdmissionRequest& request);
  Result<void> admit_owners(AccessChecks& checks, const registry::AdmissionRequest& request);

  registry::Registry& registry_;
  Authorizer& authorizer_;
  std::string own_node_;
  WebhookClient client_;
  Converter converter_;
  Policies policies_;
  Webhooks webhooks_;
};

}  // namespace skiff::apiserver
