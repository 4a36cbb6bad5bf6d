#include "admission/webhook_rules.hpp"
#include "webhook_client.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;
using registry::Operation;

constexpr std::string_view kMutating =
    "/admissionregistration.k8s.io/mutatingwebhookconfigurations/";
constexpr std::string_view kValidating =
    "/admissionregistration.k8s.io/validatingwebhookconfigurations/";

WebhookPtr compile(const Value& hook, const std::string& configuration) {
  auto out = std::make_shared<Webhook>();
  out->name = hook["name"].as_string();
  out->configuration = configuration;
  out->rules = WriteRule::parse(hook["rules"]);
  out->select_by(hook);
  out->fails_closed = hook["failurePolicy"].as_string() != "Ignore";
  out->reinvoked = hook["reinvocationPolicy"].as_string() == "IfNeeded";
  const std::string& effects = hook["sideEffects"].as_string();
  out->dry_run = effects == "None" || effects == "NoneOnDryRun";
  out->timeout = std::chrono::seconds(hook["timeoutSeconds"].as_int(10));
  out->client = hook["clientConfig"];
  out->review_version = review_version(hook["admissionReviewVersions"]);
  for (const Value& c : hook["matchConditions"].items()) {
    auto program = api::cel::Program::compile(c["expression"].as_string(),
                                              {"object", "oldObject", "request", "authorizer"});
    if (program) out->conditions.push_back(std::move(*program));  // else it was never stored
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
  for (const Value& hook : (*parsed)["webhooks"].items()) {
    hooks.push_back(compile(hook, (*parsed)["metadata"]["name"].as_string()));
  }
  if (!hooks.empty()) by_key_.emplace(item.key, std::move(hooks));
}

void WebhookRules::refresh() {
  const auto clear = [&] { by_key_.clear(); };
  rules_.catch_up(clear, [&](const store::Item& item, bool erased) { apply(item, erased); });
}

bool WebhookRules::any(Operation operation, const registry::Target& target) {
  refresh();
  if (by_key_.empty() || !target.resource || is_beyond_admission(*target.resource)) return false;
  for (const auto& [key, hooks] : by_key_) {
    for (const WebhookPtr& hook : hooks) {
      if (hook->applies_to(operation, target, registry_.catalog())) return true;
    }
  }
  return false;
}

namespace {

std::vector<WebhookPtr> below(const std::map<std::string, std::vector<WebhookPtr>>& by_key,
                              std::string_view prefix) {
  std::vector<WebhookPtr> out;
  for (const auto& [key, hooks] : by_key) {
    if (key.starts_with(prefix)) out.insert(out.end(), hooks.begin(), hooks.end());
  }
  return out;
}

}  // namespace

std::vector<WebhookPtr> WebhookRules::mutating() {
  refresh();
  return below(by_key_, kMutating);
}

std::vector<WebhookPtr> WebhookRules::validating() {
  refresh();
  return below(by_key_, kValidating);
}

}  // namespace skiff::apiserver
