// Loads AuthenticationConfiguration, AuthorizationConfiguration and the equivalent flags.

#include "skiff/api/views/config.hpp"
#include "access/state.hpp"
#include "common/user_info.hpp"
#include "skiff/api/cel_types.hpp"
#include "skiff/api/config_formats.hpp"
#include "skiff/api/record.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/lib/base/files.hpp"

namespace skiff::apiserver {
namespace {

namespace configv1 = api::configv1;

using api::Value;
using Mode = Authorizer::Mode;
using Issuers = std::vector<std::shared_ptr<JwtIssuer>>;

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

Result<Value> parse_document(std::string_view text, const char* kind,
                             const api::ConfigFormat& format) {
  SKIFF_TRY(api::DecodedConfig decoded, api::decode_config(text, format));
  const api::metav1::TypeMeta type(decoded.document);
  const bool known = type.api_version().starts_with(kConfigGroup) && type.kind() == kind;
  if (!known) return bad_request(fmt::format("expected a {} of {}v1", kind, kConfigGroup));
  return std::move(decoded.document);
}

// Parses a Go duration such as "1h30m" or "500ms", which must not be negative.
Result<Duration> parse_duration(const std::string& text) {
  const auto parsed = api::parse_go_duration(text);
  if (parsed && *parsed >= Duration{}) return parsed;
  return bad_request("\"" + text + "\" is not a valid duration, such as 30s or 5m");
}

struct AnonymousCondition {
  std::string path;
  void json_fields(api::JsonFields& f) { f("path", path); }
};

struct AnonymousConfig {
  bool enabled = false;
  std::vector<AnonymousCondition> conditions;
  void json_fields(api::JsonFields& f) {
    f("enabled", enabled);
    f("conditions", conditions);
  }
};

Result<AnonymousAccess> parse_anonymous(const Value& document) {
  SKIFF_TRY(const auto config, api::decode_record<AnonymousConfig>(document));
  if (!config.enabled && !config.conditions.empty())
    return bad_request("enabled must be true if there are conditions");
  AnonymousAccess out{config.enabled};
  for (const AnonymousCondition& condition : config.conditions) out.paths.push_back(condition.path);
  return out;
}

struct AuthenticationConfig {
  Issuers issuers;
  std::optional<AnonymousAccess> anonymous;
};

Result<std::unique_ptr<JwtIssuer>> make_issuer(const Access::State& state, const Value& entry,
                                               const std::vector<std::string>& algorithms) {
  SKIFF_TRY(auto issuer, JwtIssuer::make(state.env, entry, algorithms));
  // The token of a deleted pod or ServiceAccount would become valid again.
  if (issuer->url() == state.service_account_issuer)
    return bad_request("issuer.url: must not be the issuer of ServiceAccounts, " + issuer->url());
  return issuer;
}

Result<AuthenticationConfig> parse_authentication(const Access::State& state,
                                                  std::string_view text) {
  SKIFF_TRY(const Value document,
            parse_document(text, "AuthenticationConfiguration", api::authentication_format()));
  const configv1::AuthenticationConfiguration config(document);
  const Value& entries = config.jwt().json();
  if (entries.size() > kMaxIssuers) return bad_request("more than 64 issuers");
  AuthenticationConfig out;
  if (config.has_anonymous()) {
    SKIFF_TRY(out.anonymous, annotate(parse_anonymous(config.anonymous()), "anonymous"));
  }
  for (std::size_t i = 0; i < entries.size(); ++i) {
    auto issuer = make_issuer(
        state, entries[i],
        {"RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512"});
    if (!issuer) return annotate(issuer.error(), fmt::format("jwt[{}]", i));
    if (std::ranges::count(out.issuers, (*issuer)->url(), &JwtIssuer::url) > 0)
      return bad_request("issuer " + (*issuer)->url() + " is duplicated");
    out.issuers.push_back(std::move(*issuer));
  }
  return out;
}

Task<Result<void>> reload_authentication(Access::State* state, std::string text) {
  SKIFF_CO_TRY(AuthenticationConfig next, parse_authentication(*state, text));
  SKIFF_CO_TRY(const AuthenticationConfig current,
               parse_authentication(*state, state->authentication_file.text));
  if (next.anonymous != current.anonymous)
    co_return bad_request("anonymous: a change needs a restart");
  // Otherwise a wrong address or CA would lock out the users of a working configuration.
  for (const auto& issuer : next.issuers) SKIFF_CO_CHECK(co_await issuer->fetch_keys());
  state->issuers = std::move(next.issuers);
  state->token_cache = {};
  co_return Result<void>();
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
  if (type == "ABAC") return bad_request("ABAC needs --authorization-mode and a policy file");
  if (type == "AlwaysAllow") return Mode::always_allow;
  if (type == "AlwaysDeny") return Mode::always_deny;
  return bad_request("authorization mode \"" + type +
                     "\" is not supported: use Node, RBAC, Webhook, AlwaysAllow or AlwaysDeny");
}

Task<Result<Authorizer::Member>> webhook_member(Env env, std::string kubeconfig,
                                                AccessWebhookOptions options) {
  SKIFF_CO_TRY(auto access, co_await client::load_kubeconfig(env, kubeconfig));
  auto webhook = std::make_shared<AccessWebhook>(env, std::move(access), std::move(options));
  co_return Authorizer::Member{Mode::webhook, std::move(webhook)};
}

Result<Authorizer::Member> abac_member(const std::string& path) {
  SKIFF_TRY(const std::string bytes, files::read(path));
  SKIFF_TRY(const std::string text, annotate(api::decode_text(bytes), path));
  SKIFF_TRY(Abac policies, annotate(Abac::parse(text), path));
  const api::ConfigFormat format = api::abac_policy_format();
  std::string lines_above;  // each line is a document, and messages count those of the file
  for (const std::string_view line : split(text, '\n')) {
    SKIFF_CHECK(api::decode_config_file(path, lines_above + std::string(trim(line)), format));
    lines_above += '\n';
  }
  return Authorizer::Member{Mode::abac, nullptr, std::make_shared<const Abac>(std::move(policies))};
}

Task<Result<Authorizer::Members>> authorizers_of_flags(Env env, AuthorizationSettings settings) {
  Authorizer::Members out;
  for (const std::string& mode : settings.modes) {
    if (mode == "ABAC") {
      SKIFF_CO_TRY(auto member,
                   annotate(abac_member(settings.policy_file), "--authorization-policy-file"));
      out.push_back(std::move(member));
      continue;
    }
    if (mode != "Webhook") {
      SKIFF_CO_TRY(const Mode builtin, builtin_mode(mode));
      out.push_back({builtin, nullptr});
      continue;
    }
    AccessWebhookOptions options;
    options.name = "default";
    options.version = settings.webhook_version;
    options.authorized_ttl = settings.webhook_authorized_ttl;
    options.unauthorized_ttl = settings.webhook_unauthorized_ttl;
    auto member = co_await webhook_member(env, settings.webhook_config, std::move(options));
    if (!member) co_return annotate(member.error(), "--authorization-webhook-config-file");
    out.push_back(std::move(*member));
  }
  if (out.empty()) co_return bad_request("--authorization-mode: no authorizers");
  co_return out;
}

Task<Result<Authorizer::Members>> authorizers_of_file(Env env, std::string text) {
  SKIFF_CO_TRY(const Value document,
               parse_document(text, "AuthorizationConfiguration", api::authorization_format()));
  Authorizer::Members out;
  for (const auto authorizer : configv1::AuthorizationConfiguration(document).authorizers()) {
    if (authorizer.type() != configv1::AuthorizerType::kWebhook) {
      SKIFF_CO_TRY(const Mode builtin, builtin_mode(authorizer.type().str()));
      out.push_back({builtin, nullptr});
      continue;
    }
    const auto connection = authorizer.webhook().connection_info();
    if (connection.type() != configv1::WebhookConnectionType::kKubeConfigFile)
      co_return bad_request("connectionInfo.type: only KubeConfigFile is supported");
    SKIFF_CO_TRY(auto options, webhook_options(authorizer));
    std::string kubeconfig = connection.kube_config_file();
    SKIFF_CO_TRY(auto member,
                 co_await webhook_member(env, std::move(kubeconfig), std::move(options)));
    out.push_back(std::move(member));
  }
  if (out.empty()) co_return bad_request("no authorizers");
  co_return out;
}

std::set<Mode> builtin_modes(const Authorizer::Members& members) {
  std::set<Mode> out;
  for (const Authorizer::Member& member : members) out.insert(member.mode);
  out.erase(Mode::webhook);
  return out;
}

Task<Result<void>> reload_authorization(Access::State* state, std::string text) {
  SKIFF_CO_TRY(auto next, co_await authorizers_of_file(state->env, std::move(text)));
  // This also refuses most files that are read while they are half written.
  if (builtin_modes(next) != builtin_modes(*state->authorizers))
    co_return bad_request("only webhooks can be added or removed without a restart");
  state->authorizers = std::make_shared<const Authorizer::Members>(std::move(next));
  co_return Result<void>();
}

}  // namespace

Task<void> follow_authentication_file(Access::State* state) {
  return follow_file(state->env, &state->authentication_file,
                     std::bind_front(reload_authentication, state));
}

Task<void> follow_authorization_file(Access::State* state) {
  return follow_file(state->env, &state->authorization_file,
                     std::bind_front(reload_authorization, state));
}

Task<Result<void>> read_authentication(Access::State* state, AuthenticationSettings settings) {
  state->anonymous.enabled = settings.anonymous;
  state->service_account_issuer = settings.service_account_issuer;
  if (!settings.request_header.ca_pem.empty())
    state->request_header.emplace(*state->env.clock, settings.request_header);
  if (!settings.jwt.is_null()) {
    if (!settings.config_file.empty()) {
      co_return bad_request("--authentication-config and --oidc-... flags are mutually exclusive");
    }
    SKIFF_CO_TRY(auto issuer,
                 annotate(make_issuer(*state, settings.jwt, settings.algorithms), "--oidc-..."));
    state->issuers.push_back(std::move(issuer));
  }
  if (!settings.config_file.empty()) {
    FollowedFile& file = state->authentication_file;
    file.path = settings.config_file;
    SKIFF_CO_TRY(file.text, files::read(file.path));
    SKIFF_CO_TRY(auto config, annotate(parse_authentication(*state, file.text), file.path));
    state->issuers = std::move(config.issuers);
    state->anonymous = config.anonymous.value_or(state->anonymous);
  }
  if (settings.webhook_config.empty()) co_return Result<void>();
  auto access = co_await client::load_kubeconfig(state->env, settings.webhook_config);
  if (!access) co_return annotate(access.error(), "--authentication-token-webhook-config-file");
  state->token_webhook = std::make_unique<TokenWebhook>(
      state->env, std::move(*access), settings.webhook_version, settings.webhook_cache_ttl);
  co_return Result<void>();
}

Task<Result<void>> read_authorization(Access::State* state, AuthorizationSettings settings) {
  Result<Authorizer::Members> members = Authorizer::Members();
  if (settings.config_file.empty()) {
    members = co_await authorizers_of_flags(state->env, settings);
    if (!members) co_return members.error();
  } else {
    FollowedFile& file = state->authorization_file;
    file.path = settings.config_file;
    SKIFF_CO_TRY(file.text, files::read(file.path));
    members = co_await authorizers_of_file(state->env, file.text);
    if (!members) co_return annotate(members.error(), file.path);
  }
  state->authorizers = std::make_shared<const Authorizer::Members>(std::move(*members));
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
  const auto named = std::ranges::find(issuers, issuer, &JwtIssuer::url);
  if (of_server && named != issuers.end()) {
    const std::shared_ptr<JwtIssuer> jwt_issuer = *named;  // a reload may replace it meanwhile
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
