// Service account tokens: JSON Web Tokens with the claims kube-apiserver writes (KEP-1205).
#include <set>

#include "authn/authenticate.hpp"
#include "skiff/api/record.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/signature.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

constexpr std::string_view kSubjectPrefix = "system:serviceaccount:";
constexpr std::int64_t kLeeway = kTokenLeeway.count();
// Upstream's extended expiration: tokens that kubelets request (3607 s) are valid for a year, so
// that clients that never reload them keep working.
constexpr std::int64_t kBoundSeconds = 3607;
constexpr std::int64_t kExtendedSeconds = 365 * 24 * 3600;

std::int64_t seconds(WallTime t) {
  return std::chrono::duration_cast<std::chrono::seconds>(t.time_since_epoch()).count();
}

Error token_error(std::string reason) { return {Code::unauthorized, std::move(reason)}; }

struct ObjectClaim {
  std::string name, uid;

  void json_fields(api::JsonFields& f) {
    f("name", name);
    f("uid", uid);
  }
};

struct TokenClaims {
  std::vector<std::string> audiences;
  std::int64_t expires = 0, issued = 0, not_before = 0, warn_after = 0;  // Unix time
  std::string issuer, id, subject, ns;
  ObjectClaim account;
  std::optional<ObjectClaim> node, pod, secret;

  void json_fields(api::JsonFields& f) {
    if (f.reading() && f.in()["aud"].is_string()) {
      f("aud", audiences.emplace_back());
    } else {
      f("aud", audiences);
    }
    f("exp", expires);
    f("iat", issued);
    f("iss", issuer);
    f("jti", id);
    api::JsonFields own = f.object("kubernetes.io");
    own("namespace", ns);
    own("node", node);
    own("pod", pod);
    own("secret", secret);
    own("serviceaccount", account);
    own.omit_empty("warnafter", warn_after);
    f("nbf", not_before);
    f("sub", subject);
    if (!f.reading() || issuer != kLegacyIssuer) return;
    f("kubernetes.io/serviceaccount/namespace", ns);
    f("kubernetes.io/serviceaccount/service-account.name", account.name);
    f("kubernetes.io/serviceaccount/service-account.uid", account.uid);
    f("kubernetes.io/serviceaccount/secret.name", secret.emplace().name);
  }
};

void add_extra(User& user, std::string_view key, const std::string& value) {
  if (value.empty()) return;
  user.extra.emplace_back("authentication.kubernetes.io/" + std::string(key),
                          std::vector<std::string>{value});
}

// Fails unless the subject names the ServiceAccount of the other claims.
Result<void> set_user(const TokenClaims& claims, ServiceAccountTokens::Verified& out) {
  out.ns = claims.ns;
  out.name = claims.account.name;
  out.uid = claims.account.uid;
  if (out.ns.empty() || out.name.empty() ||
      claims.subject != fmt::format("{}{}:{}", kSubjectPrefix, out.ns, out.name)) {
    return token_error("the token does not identify a service account");
  }
  out.user.name = claims.subject;
  out.user.uid = out.uid;
  out.user.groups = {"system:serviceaccounts", "system:serviceaccounts:" + out.ns,
                     "system:authenticated"};
  return {};
}

// A legacy token has no expiration, and its audiences are the API server's.
Result<ServiceAccountTokens::Verified> from_legacy_claims(const TokenClaims& claims,
                                                          const std::vector<std::string>& own,
                                                          const std::vector<std::string>& wanted) {
  ServiceAccountTokens::Verified out;
  for (const std::string& audience : own) {
    if (wanted.empty() || std::ranges::count(wanted, audience)) out.audiences.push_back(audience);
  }
  if (out.audiences.empty()) return token_error("token audiences do not match this server");
  out.bound_kind = kLegacySecret;
  out.bound_name = claims.secret->name;
  if (claims.account.uid.empty() || out.bound_name.empty())
    return token_error("the token lacks a claim");
  SKIFF_CHECK(set_user(claims, out));
  return out;
}

}  // namespace

struct ServiceAccountTokens::State {
  Env env;
  TokenOptions options;
  std::vector<pki::PublicKey> keys;
};

ServiceAccountTokens::ServiceAccountTokens(Env env, TokenOptions options) {
  if (options.audiences.empty()) options.audiences.push_back(options.issuer);
  std::vector<pki::PublicKey> keys{options.signing_key.public_key()};
  keys.insert(keys.end(), options.older_keys.begin(), options.older_keys.end());
  state_ = std::make_unique<State>(State{env, std::move(options), std::move(keys)});
}

ServiceAccountTokens::~ServiceAccountTokens() = default;

const std::string& ServiceAccountTokens::issuer() const noexcept { return state_->options.issuer; }

const std::vector<std::string>& ServiceAccountTokens::audiences() const noexcept {
  return state_->options.audiences;
}

Result<registry::IssuedToken> ServiceAccountTokens::issue(
    const registry::ServiceAccountClaims& claims) {
  const WallTime now = state_->env.clock->wall();
  registry::IssuedToken out;
  out.audiences = claims.audiences.empty() ? state_->options.audiences : claims.audiences;
  out.expires = now + std::chrono::seconds(claims.expiration_seconds);
  std::int64_t lifetime = claims.expiration_seconds;
  const bool extend = claims.bound_kind == "Pod" && lifetime == kBoundSeconds &&
                      out.audiences == state_->options.audiences;
  if (extend) lifetime = kExtendedSeconds;

  TokenClaims payload{.audiences = out.audiences,
                      .expires = seconds(now) + lifetime,
                      .issued = seconds(now),
                      .not_before = seconds(now),
                      .warn_after = extend ? seconds(out.expires) : 0,
                      .issuer = state_->options.issuer,
                      .id = state_->env.random->uuid(),
                      .subject = fmt::format("{}{}:{}", kSubjectPrefix, claims.ns, claims.name),
                      .ns = claims.ns,
                      .account = {claims.name, claims.uid}};
  if (!claims.node_name.empty()) payload.node = ObjectClaim{claims.node_name, claims.node_uid};
  const ObjectClaim bound{claims.bound_name, claims.bound_uid};
  if (claims.bound_kind == "Pod") payload.pod = bound;
  if (claims.bound_kind == "Secret") payload.secret = bound;
  if (claims.bound_kind == "Node") payload.node = bound;
  out.token = pki::sign_token(state_->options.signing_key, api::record_json(payload));
  return out;
}

Result<ServiceAccountTokens::Verified> ServiceAccountTokens::verify(
    std::string_view token, const std::vector<std::string>& audiences) const {
  SKIFF_TRY(const pki::VerifiedToken verified, pki::verify_token(token, state_->keys));
  const Result<TokenClaims> parsed = api::parse_record<TokenClaims>(verified.claims_json);
  if (!parsed) return token_error("the token has invalid claims: " + parsed.error().message);
  const TokenClaims& claims = *parsed;
  if (claims.issuer == kLegacyIssuer) {
    return from_legacy_claims(claims, state_->options.audiences, audiences);
  }
  if (claims.issuer != state_->options.issuer) {
    return token_error("the token has an unknown issuer");
  }
  const std::int64_t now = seconds(state_->env.clock->wall());
  if (claims.expires <= now - kLeeway) return token_error("service account token has expired");
  if (std::max(claims.not_before, claims.issued) > now + kLeeway) {
    return token_error("service account token is not valid yet");
  }
  Verified out;
  const auto& wanted = audiences.empty() ? state_->options.audiences : audiences;
  const std::set<std::string_view> accepted(wanted.begin(), wanted.end());
  for (const std::string& a : claims.audiences) {
    if (accepted.contains(a)) out.audiences.push_back(a);
  }
  if (out.audiences.empty()) return token_error("token audiences do not match this server");
  SKIFF_CHECK(set_user(claims, out));
  if (const auto& bound = claims.pod ? claims.pod : claims.secret ? claims.secret : claims.node) {
    out.bound_kind = claims.pod ? "Pod" : claims.secret ? "Secret" : "Node";
    constexpr std::int64_t kControllersLifetime = std::int64_t{100} * 365 * 24 * 3600;
    if (out.bound_kind == "Secret" && claims.expires - kControllersLifetime >= claims.issued)
      out.bound_kind = kLongLivedSecret;
    out.bound_name = bound->name;
    out.bound_uid = bound->uid;
  }
  if (!claims.id.empty()) add_extra(out.user, "credential-id", "JTI=" + claims.id);
  if (claims.node) {
    add_extra(out.user, "node-name", claims.node->name);
    add_extra(out.user, "node-uid", claims.node->uid);
  }
  if (claims.pod) {
    add_extra(out.user, "pod-name", claims.pod->name);
    add_extra(out.user, "pod-uid", claims.pod->uid);
  }
  return out;
}

std::vector<std::string> ServiceAccountTokens::algorithms() const {
  std::set<std::string> names;
  for (const pki::PublicKey& key : state_->keys) names.emplace(pki::signing_algorithm(key));
  return {names.begin(), names.end()};
}

std::string ServiceAccountTokens::key_set_json() const {
  Value keys = Value::array();
  for (const pki::PublicKey& key : state_->keys) {
    Value one = Value::object({{"use", "sig"}, {"kid", key.id()}});
    for (const auto& [name, value] : pki::json_web_key(key)) one.set(name, value);
    keys.push_back(std::move(one));
  }
  return api::to_json(Value::object({{"keys", std::move(keys)}}));
}

}  // namespace skiff::apiserver
