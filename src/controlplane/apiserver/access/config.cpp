// Loads AuthenticationConfiguration, AuthorizationConfiguration and the equivalent flags.

#include "skiff/api/views/config.hpp"
#include "access/state.hpp"
#include "common/user_info.hpp"
#include "skiff/api/cel_types.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/lib/base/files.hpp"

namespace skiff::apiserver {
namespace {

namespace configv1 = api::configv1;

using api::Value;
using Mode = Authorizer::Mode;

constexpr std::size_t kMaxIssuers = 64;
constexpr std::string_view kConfigGroup = "apiserver.config.k8s.io/";

Result<api::cel::Program> compile_condition(std::string_view text) {
  auto checked = api::cel::check(text, {{"request", api::cel::access_review_type()}});
  if (!checked) return annotate(checked.error(), "matchConditions");
  const auto is_bool =
      api::cel::expect_result(*checked, *api::cel::plain_type(api::cel::Type::Kind::boolean));
  if (!is_bool) return annotate(is_bool.error(), "matchConditions");
  return std::move(checked->program);
}

Result<Value> read_document(const std::string& path, const char* kind) {
  SKIFF_TRY(const std::string text, files::read(path));
  auto document = api::parse_yaml(text);
  if (!document) return annotate(document.error(), path);
  const api::metav1::TypeMeta type(*document);
  const bool known = type.api_version().starts_with(kConfigGroup) && type.kind() == kind;
  if (!known) return bad_request(path + ": expected a " + kind + " of apiserver.config.k8s.io/v1");
  return document;
}

// Parses a Go duration such as "1h30m" or "500ms", which must not be negative.
Result<Duration> parse_duration(const std::string& text) {
  const auto parsed = api::parse_go_duration(text);
  if (parsed && *parsed >= Duration{}) return parsed;
  return bad_request("\"" + text + "\" is not a valid duration, such as 30s or 5m");
}

Result<void> add_issuer(Access::State& state, const Value& entry,
                        std::vector<std::string> algorithms) {
  SKIFF_TRY(auto issuer, JwtIssuer::make(state.env, entry, std::move(algorithms)));
  for (const auto& other : state.issuers) {
    if (other->url() == issuer->url())
      return bad_request("issuer " + issuer->url() + " is duplicated");
  }
  state.issuers.push_back(std::move(issuer));
  return {};
}

Result<AccessWebhookOptions> webhook_options(configv1::AuthorizerConfiguration authorizer) {
  const auto w = authorizer.webhook();
  AccessWebhookOptions out;
  out.name = authorizer.name();
  out.version = w.subject_access_review_version();
  if (out.version != "v1" && out.version != "v1beta1") {
    return bad_request("subjectAccessReviewVersion: must be v1 or v1beta1");
  }
  SKIFF_TRY(out.timeout, parse_duration(w.has_timeout() ? w.timeout() : "0s"));
  if (out.timeout <= Duration() || out.timeout > 30s) {
    return bad_request("timeout: must be more than 0s and at most 30s");
  }
  SKIFF_TRY(out.authorized_ttl, parse_duration(w.has_authorized_ttl() ? w.authorized_ttl() : "5m"));
  SKIFF_TRY(out.unauthorized_ttl,
            parse_duration(w.has_unauthorized_ttl() ? w.unauthorized_ttl() : "30s"));
  if (w.has_cache_authorized_requests() && !w.cache_authorized_requests())
    out.authorized_ttl = Duration();
  if (w.has_cache_unauthorized_requests() && !w.cache_unauthorized_requests())
    out.unauthorized_ttl = Duration();
  using Policy = configv1::WebhookFailurePolicy;
  const Policy policy = w.failure_policy();
  if (policy != Policy::kNoOpinion && policy != Policy::kDeny) {
    return bad_request("failurePolicy: must be NoOpinion or Deny");
  }
  out.deny_on_error = policy == Policy::kDeny;
  for (const auto condition : w.match_conditions()) {
    SKIFF_TRY(api::cel::Program program, compile_condition(condition.expression()));
    out.conditions.push_back(std::move(program));
  }
  return out;
}

Result<Mode> builtin_mode(const std::string& type) {
  if (type == "Node") return Mode::node;
  if (type == "RBAC") return Mode::rbac;
  if (type == "AlwaysAllow") return Mode::always_allow;
  if (type == "AlwaysDeny") return Mode::always_deny;
  return bad_request("authorization mode \"" + type +
                     "\" is not supported: use Node, RBAC, Webhook, AlwaysAllow or AlwaysDeny");
}

Task<Result<void>> add_webhook(Access::State* state, std::string kubeconfig,
                               AccessWebhookOptions options) {
  SKIFF_CO_TRY(auto access, co_await client::load_kubeconfig(state->env, kubeconfig));
  auto webhook = std::make_shared<AccessWebhook>(state->env, std::move(access), std::move(options));
  state->authorizers.push_back({Mode::webhook, std::move(webhook)});
  co_return Result<void>();
}

}  // namespace

Task<Result<void>> read_authentication(Access::State* state, AuthenticationSettings settings) {
  if (!settings.jwt.is_null()) {
    SKIFF_CO_CHECK(annotate(add_issuer(*state, settings.jwt, settings.algorithms), "--oidc-..."));
  }
  if (!settings.config_file.empty()) {
    if (!settings.jwt.is_null()) {
      co_return bad_request("--authentication-config and --oidc-... flags are mutually exclusive");
    }
    SKIFF_CO_TRY(const Value document,
                 read_document(settings.config_file, "AuthenticationConfiguration"));
    const configv1::AuthenticationConfiguration config(document);
    const Value& entries = config.jwt().json();
    if (entries.size() > kMaxIssuers) co_return bad_request("more than 64 issuers");
    if (config.has_anonymous()) {
      co_return bad_request(
          settings.config_file +
          ": anonymous is not supported: only /healthz, /livez, /readyz and /version "
          "are served without credentials");
    }
    for (std::size_t i = 0; i < entries.size(); ++i) {
      const auto added = add_issuer(
          *state, entries[i],
          {"RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512"});
      if (added) continue;
      co_return annotate(added.error(), fmt::format("{}: jwt[{}]", settings.config_file, i));
    }
  }
  if (settings.webhook_config.empty()) co_return Result<void>();
  auto access = co_await client::load_kubeconfig(state->env, settings.webhook_config);
  if (!access) co_return annotate(access.error(), "--authentication-token-webhook-config-file");
  state->token_webhook = std::make_unique<TokenWebhook>(
      state->env, std::move(*access), settings.webhook_version, settings.webhook_cache_ttl);
  co_return Result<void>();
}

Task<Result<void>> read_authorization(Access::State* state, AuthorizationSettings settings) {
  if (settings.config_file.empty()) {
    for (const std::string& mode : settings.modes) {
      if (mode != "Webhook") {
        SKIFF_CO_TRY(const Mode builtin, builtin_mode(mode));
        state->authorizers.push_back({builtin, nullptr});
        continue;
      }
      AccessWebhookOptions options;
      options.name = "default";
      options.version = settings.webhook_version;
      options.authorized_ttl = settings.webhook_authorized_ttl;
      options.unauthorized_ttl = settings.webhook_unauthorized_ttl;
      const auto added = co_await add_webhook(state, settings.webhook_config, std::move(options));
      if (!added) co_return annotate(added.error(), "--authorization-webhook-config-file");
    }
  } else {
    SKIFF_CO_TRY(const Value document,
                 read_document(settings.config_file, "AuthorizationConfiguration"));
    for (const auto authorizer : configv1::AuthorizationConfiguration(document).authorizers()) {
      if (authorizer.type() != configv1::AuthorizerType::kWebhook) {
        SKIFF_CO_TRY(const Mode builtin, builtin_mode(authorizer.type().str()));
        state->authorizers.push_back({builtin, nullptr});
        continue;
      }
      const auto connection = authorizer.webhook().connection_info();
      if (connection.type() != configv1::WebhookConnectionType::kKubeConfigFile) {
        co_return bad_request(settings.config_file +
                              ": connectionInfo.type: only KubeConfigFile is supported");
      }
      SKIFF_CO_TRY(auto options, annotate(webhook_options(authorizer), settings.config_file));
      std::string kubeconfig = connection.kube_config_file();
      const auto added = co_await add_webhook(state, std::move(kubeconfig), std::move(options));
      if (!added) co_return annotate(added.error(), settings.config_file);
    }
    if (state->authorizers.empty())
      co_return bad_request(settings.config_file + ": no authorizers");
  }
  if (state->authorizers.empty()) co_return bad_request("--authorization-mode: no authorizers");
  if (!state->uses(Mode::always_allow) && !(state->uses(Mode::node) && state->uses(Mode::rbac))) {
    log::warn(
        "apiserver",
        "the Node or RBAC authorizer is disabled; agents, certificate signing, role aggregation, "
        "autoscaling and device allocation may need another authorizer to allow their requests",
        {});
  }
  co_return Result<void>();
}

Task<Result<AuthenticatedToken>> Access::State::authenticate(std::string token,
                                                             TokenAudiences audiences) {
  constexpr Duration kTokenCacheTtl = 10s;  // same as for ServiceAccount tokens
  const Error unauthorized_error{Code::unauthorized, "Unauthorized"};
  const bool cached = audiences.wanted == audiences.own;
  if (const auto* known = cached ? token_cache.find(token, env.clock->now()) : nullptr)
    co_return *known;
  const auto parsed = ParsedToken::parse(token);
  const std::string issuer = parsed ? parsed->issuer() : "";
  // An issuer's tokens are valid only for this API server.
  const auto of_server = audiences.match({});
  Result<AuthenticatedToken> out = unauthorized_error;
  for (const auto& jwt_issuer : issuers) {
    if (!parsed || !of_server || jwt_issuer->url() != issuer) continue;
    Result<registry::User> user = co_await jwt_issuer->authenticate(token);
    if (user) {
      out = AuthenticatedToken{authenticated(std::move(*user)), *of_server};
    } else {
      log::info("apiserver", "token rejected", {{"error", user.error()}});
    }
  }
  if (!out && token_webhook)
    out = co_await token_webhook->authenticate(token, std::move(audiences));
  if (!out || out->user->name.empty()) co_return unauthorized_error;
  if (cached) token_cache.add(token, env.clock->now() + kTokenCacheTtl, *out);
  co_return out;
}

}  // namespace skiff::apiserver
