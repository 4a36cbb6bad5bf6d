// Admission webhooks: sends AdmissionReview requests and applies the responses ("Dynamic Admission
// Control", admission.k8s.io/v1). Their compiled rules follow the configurations in the store.
#pragma once

#include <map>

#include "admission/converter.hpp"
#include "admission/metrics.hpp"
#include "admission/write_matcher.hpp"
#include "authz/authorizer.hpp"
#include "skiff/api/cel.hpp"

namespace skiff::apiserver {

struct Webhook : WriteMatcher {
  std::string name;
  std::string configuration;
  bool fails_closed = true;         // failurePolicy
  bool reinvoke_if_needed = false;  // reinvocationPolicy IfNeeded
  bool supports_dry_run = false;    // has no side effects on dry runs
  Duration timeout = std::chrono::seconds(10);
  api::Value client_config;
  std::string review_version;
  std::vector<api::cel::Program> conditions;
};

using WebhookPtr = std::shared_ptr<const Webhook>;

class Webhooks {
 public:
  Webhooks(Env env, registry::Registry& registry, Authorizer& authorizer, WebhookClient& client,
           Converter& converter)
      : env_(env),
        registry_(registry),
        authorizer_(authorizer),
        mirror_(registry.store(), kAdmissionKeyPrefix),
        client_(client),
        converter_(converter) {}

  // Whether any webhook's rules match; selectors are looked at when the object is known.
  bool may_match(registry::Operation operation, const registry::Target& target);
  // Calls the mutating webhooks in sequence for one round; each sees the earlier mutations.
  Task<Result<void>> mutate(const registry::AdmissionRequest* request, ReinvocationState* rounds);
  // Calls the validating webhooks concurrently.
  Task<Result<void>> validate(const registry::AdmissionRequest* request);
  // As ApiServer::failing_webhooks().
  std::vector<std::string> failing();

 private:
  struct WebhookCall;
  void refresh();
  void apply(const store::Item& item, bool erased);
  // In the order of their configurations' names.
  std::vector<WebhookPtr> with_key_prefix(std::string_view prefix);
  Task<Result<bool>> matches(WebhookCall* call);
  Task<Result<void>> call_webhook(WebhookCall* call);
  Task<void> call_into(WebhookCall* call, Result<void>* result);
  Task<Result<void>> apply_response_patch(WebhookCall* call);

  Env env_;
  registry::Registry& registry_;
  Authorizer& authorizer_;
  store::Mirror mirror_;
  WebhookClient& client_;
  Converter& converter_;
  WebhookCredentials mutating_credentials_{env_,
                                           registry_.options().admission->mutating_webhook_users};
  WebhookCredentials validating_credentials_{
      env_, registry_.options().admission->validating_webhook_users};
  AdmissionMetrics metrics_{*env_.metrics};
  std::map<std::string, std::vector<WebhookPtr>> by_key_;  // by store key
};

}  // namespace skiff::apiserver
