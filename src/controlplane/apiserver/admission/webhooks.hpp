// Admission webhooks: sends AdmissionReview requests and applies the responses ("Dynamic Admission
// Control", admission.k8s.io/v1).
#pragma once

#include "admission/converter.hpp"
#include "admission/webhook_rules.hpp"
#include "authz/authorizer.hpp"

namespace skiff::apiserver {

class Webhooks {
 public:
  Webhooks(Env env, registry::Registry& registry, Authorizer& authorizer, WebhookClient& client,
           Converter& converter)
      : env_(env),
        registry_(registry),
        authorizer_(authorizer),
        rules_(registry),
        client_(client),
        converter_(converter) {}

  bool may_match(registry::Operation operation, const registry::Target& target) {
    return rules_.may_match(operation, target);
  }
  // Calls the mutating webhooks in sequence for one round; each sees the earlier mutations.
  Task<Result<void>> mutate(const registry::AdmissionRequest* request, ReinvocationState* rounds);
  // Calls the validating webhooks concurrently.
  Task<Result<void>> validate(const registry::AdmissionRequest* request);

 private:
  struct WebhookCall;
  Task<Result<void>> call_webhook(WebhookCall* call);
  Task<void> call_into(WebhookCall* call, Result<void>* result);
  Task<Result<void>> apply_response_patch(WebhookCall* call);

  Env env_;
  registry::Registry& registry_;
  Authorizer& authorizer_;
  WebhookRules rules_;
  WebhookClient& client_;
  Converter& converter_;
};

}  // namespace skiff::apiserver
