// Matches writes to admission webhooks ("Dynamic Admission Control"). The rules are compiled from
// MutatingWebhookConfigurations and ValidatingWebhookConfigurations and follow changes in the
// store.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "admission/write_matcher.hpp"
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

class WebhookRules {
 public:
  explicit WebhookRules(registry::Registry& registry)
      : registry_(registry), mirror_(registry.store(), kAdmissionKeyPrefix) {}

  // Whether any webhook's rules match; selectors are looked at when the object is known.
  bool may_match(registry::Operation operation, const registry::Target& target);
  // In the order of their configurations' names.
  std::vector<WebhookPtr> mutating();
  std::vector<WebhookPtr> validating();

 private:
  void refresh();
  void apply(const store::Item& item, bool erased);

  registry::Registry& registry_;
  store::Mirror mirror_;
  std::map<std::string, std::vector<WebhookPtr>> by_key_;  // store key: mutating ones come first
};

}  // namespace skiff::apiserver
