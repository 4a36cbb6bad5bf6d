// Sets up authentication, authorization and audit logging from their settings.
#include "skiff/controlplane/apiserver/access.hpp"

#include "access/state.hpp"
#include "skiff/api/config_formats.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

Result<AuditPolicy> read_policy(const std::string& path) {
  if (path.empty()) {
    SKIFF_TRY(const Value document, api::parse_yaml(default_audit_policy()));
    return AuditPolicy::parse(document);
  }
  SKIFF_TRY(const Value document, api::read_config_file(path, api::audit_policy_format()));
  auto policy = AuditPolicy::parse(document);
  if (!policy) return annotate(policy.error(), path);
  return policy;
}

Task<Result<std::unique_ptr<Audit>>> make_audit(Env env, AuditSettings settings) {
  if (settings.log_path.empty() && settings.webhook_config.empty()) {
    co_return std::unique_ptr<Audit>();
  }
  SKIFF_CO_TRY(AuditPolicy policy, read_policy(settings.policy_file));
  std::unique_ptr<AuditWebhookBackend> webhook;
  if (!settings.webhook_config.empty()) {
    auto access = co_await client::load_kubeconfig(env, settings.webhook_config);
    if (!access) co_return annotate(access.error(), "--audit-webhook-config-file");
    webhook = std::make_unique<AuditWebhookBackend>(env, std::move(*access));
  }
  co_return std::make_unique<Audit>(env, std::move(policy), nullptr, std::move(webhook));
}

}  // namespace

Access::Access(std::unique_ptr<State> state) : state_(std::move(state)) {}
Access::~Access() = default;

Task<Result<std::unique_ptr<Access>>> Access::make(Env env, AccessSettings settings) {
  auto state = std::make_unique<State>(env);
  SKIFF_CO_TRY(state->audit, co_await make_audit(env, settings.audit));
  SKIFF_CO_CHECK(co_await read_authentication(state.get(), settings.authentication));
  SKIFF_CO_CHECK(co_await read_authorization(state.get(), settings.authorization));
  co_return std::unique_ptr<Access>(new Access(std::move(state)));
}

Result<void> Access::open_audit_log(const AuditSettings& settings) {
  if (settings.log_path.empty()) return {};
  SKIFF_TRY(auto log, AuditLogBackend::open(state_->env, settings));
  state_->audit->set_log(std::move(log));
  return {};
}

void Access::set_request_header_ca(std::string pem) {
  state_->request_header.value().set_ca(std::move(pem));
}

void Access::start(TaskGroup& group) {
  AuditWebhookBackend* webhook = state_->audit ? state_->audit->webhook() : nullptr;
  if (webhook) group.spawn("audit webhook", webhook->run());
  group.spawn("authentication configuration", follow_authentication_file(state_.get()));
  group.spawn("authorization configuration", follow_authorization_file(state_.get()));
}

}  // namespace skiff::apiserver
