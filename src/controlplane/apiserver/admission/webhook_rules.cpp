#include "admission/webhook_rules.hpp"
#include "admission/webhook_client.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/admissionregistration.hpp"

namespace skiff::apiserver {
namespace {

namespace admissionregistrationv1 = api::admissionregistrationv1;

using api::Value;
using registry::Operation;

constexpr std::string_view kMutating =
    "/admissionregistration.k8s.io/mutatingwebhookconfigurations/";
constexpr std::string_view kValidating =
    "/admissionregistration.k8s.io/validatingwebhookconfigurations/";

// Also for a ValidatingWebhook, which lacks only reinvocationPolicy.
WebhookPtr compile(admissionregistrationv1::MutatingWebhook hook,
                   const std::string& configuration) {
  auto out = std::make_shared<Webhook>();
  out->name = hook.name();
  out->configuration = configuration;
  out->rules = WriteRule::parse(hook.rules());
  out->set_match_criteria(hook.match_policy(), hook.namespace_selector(), hook.object_selector());
  out->fails_closed = hook.failure_policy() != admissionregistrationv1::FailurePolicyType::kIgnore;
  out->reinvoke_if_needed =
      hook.reinvocation_policy() == admissionregistrationv1::ReinvocationPolicyType::kIfNeeded;
  const auto effects = hook.side_effects();
  out->supports_dry_run = effects == admissionregistrationv1::SideEffectClass::kNone ||
                          effects == admissionregistrationv1::SideEffectClass::kNoneOnDryRun;
  out->timeout = std::chrono::seconds(hook.has_timeout_seconds() ? hook.timeout_seconds() : 10);
  out->client_config = hook.client_config().json();
  out->review_version = review_version(hook.admission_review_versions().json());
  for (const auto c : hook.match_conditions()) {
    auto program = api::cel::Program::compile(c.expression(),
                                              {"object", "oldObject", "request", "authorizer"});
    if (program) out->conditions.push_back(std::move(*program));  // validation rejects invalid ones
  }
  return out;
}

}  // namespace

void WebhookRules::apply(const store::Item& item, bool erased) {
  if (!item.key.starts_with(kMutating) && !item.key.starts_with(kValidating)) return;
  by_key_.erase(item.key);
  const auto parsed = erased ? Result<Value>(Value()) : api::parse_json(item.value);
  if (!parsed) return;
  std::vector<WebhookPtr> hooks;
  for (const auto hook :
       admissionregistrationv1::MutatingWebhookConfiguration(*parsed).webhooks()) {
    hooks.push_back(compile(hook, api::object_meta(*parsed).name()));
  }
  if (!hooks.empty()) by_key_.emplace(item.key, std::move(hooks));
}

void WebhookRules::refresh() {
  const auto clear = [&] { by_key_.clear(); };
  mirror_.catch_up(clear, [&](const store::Item& item, bool erased) { apply(item, erased); });
}

bool WebhookRules::may_match(Operation operation, const registry::Target& target) {
  refresh();
  if (by_key_.empty() || !target.resource || is_exempt_from_dynamic_admission(*target.resource))
    return false;
  for (const auto& [key, hooks] : by_key_) {
    for (const WebhookPtr& hook : hooks) {
      if (hook->may_match(operation, target, registry_.catalog())) return true;
    }
  }
  return false;
}

namespace {

std::vector<WebhookPtr> with_key_prefix(
    const std::map<std::string, std::vector<WebhookPtr>>& by_key, std::string_view prefix) {
  std::vector<WebhookPtr> out;
  for (const auto& [key, hooks] : by_key) {
    if (key.starts_with(prefix)) out.insert(out.end(), hooks.begin(), hooks.end());
  }
  return out;
}

}  // namespace

std::vector<WebhookPtr> WebhookRules::mutating() {
  refresh();
  return with_key_prefix(by_key_, kMutating);
}

std::vector<WebhookPtr> WebhookRules::validating() {
  refresh();
  return with_key_prefix(by_key_, kValidating);
}

}  // namespace skiff::apiserver
