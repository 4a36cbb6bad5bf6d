// Service account tokens: JSON Web Tokens with the claims kube-apiserver writes (KEP-1205).
#include <set>

#include "authn/legacy_token.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/signature.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

constexpr std::string_view kSubjectPrefix = "system:serviceaccount:";
// Allowed clock skew in seconds.
constexpr std::int64_t kLeeway = 10;
// Upstream's extended expiration: tokens that kubelets request (3607 s) are valid for a year, so
// that clients that never reload them keep working.
constexpr std::int64_t kBoundSeconds = 3607;
constexpr std::int64_t kExtendedSeconds = 365 * 24 * 3600;

std::int64_t seconds(WallTime t) {
  return std::chrono::duration_cast<std::chrono::seconds>(t.time_since_epoch()).count();
}

Error token_error(std::string reason) { return {Code::unauthorized, std::move(reason)}; }

std::vector<std::string> audiences_of(const Value& aud) {
  std::vector<std::string> out;
  if (aud.is_string()) out.push_back(aud.as_string());
  for (const Value& a : aud.items()) out.push_back(a.as_string());
  return out;
}

Value reference(const std::string& name, const std::string& uid) {
  return Value::object({{"name", name}, {"uid", uid}});
}

void add_extra(User& user, std::string_view key, const std::string& value) {
  if (value.empty()) return;
  user.extra.emplace_back("authentication.kubernetes.io/" + std::string(key),
                          std::vector<std::string>{value});
}

// Fails unless the subject names the ServiceAccount of `out`.
Result<void> set_user(const Value& claims, ServiceAccountTokens::Verified& out) {
  if (out.ns.empty() || out.name.empty() ||
      claims["sub"].as_string() != std::string(kSubjectPrefix) + out.ns + ":" + out.name) {
    return token_error("the token does not identify a service account");
  }
  out.user.name = claims["sub"].as_string();
  out.user.uid = out.uid;
  out.user.groups = {"system:serviceaccounts", "system:serviceaccounts:" + out.ns,
                     "system:authenticated"};
  return {};
}

// A legacy token has no expiration, and its audiences are the API server's.
Result<ServiceAccountTokens::Verified> from_legacy_claims(const Value& claims,
                                                          const std::vector<std::string>& own,
                                                          const std::vector<std::string>& wanted) {
  const auto claim = [&](const char* name) {
    return claims[std::string("kubernetes.io/serviceaccount/") + name].as_string();
  };
  ServiceAccountTokens::Verified out;
  for (const std::string& audience : own) {
    if (wanted.empty() || std::ranges::count(wanted, audience)) out.audiences.push_back(audience);
  }
  if (out.audiences.empty()) return token_error("token audiences do not match this server");
  out.ns = claim("namespace");
  out.name = claim("service-account.name");
  out.uid = claim("service-account.uid");
  out.bound_kind = kLegacySecret;
  out.bound_name = claim("secret.name");
  if (out.uid.empty() || out.bound_name.empty()) return token_error("the token lacks a claim");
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

  Value private_claims = Value::object({{"namespace", claims.ns}});
  if (!claims.node_name.empty()) {
    private_claims.set("node", reference(claims.node_name, claims.node_uid));
  }
  if (claims.bound_kind == "Pod")
    private_claims.set("pod", reference(claims.bound_name, claims.bound_uid));
  if (claims.bound_kind == "Secret") {
    private_claims.set("secret", reference(claims.bound_name, claims.bound_uid));
  }
  if (claims.bound_kind == "Node") {
    private_claims.set("node", reference(claims.bound_name, claims.bound_uid));
  }
  private_claims.set("serviceaccount", reference(claims.name, claims.uid));
  if (extend) private_claims.set("warnafter", seconds(out.expires));

  Value aud = Value::array();
  for (const std::string& a : out.audiences) aud.push_back(a);
  Value payload = Value::object({{"aud", std::move(aud)},
                                 {"exp", seconds(now) + lifetime},
                                 {"iat", seconds(now)},
                                 {"iss", state_->options.issuer},
                                 {"jti", state_->env.random->uuid()}});
  payload.set("kubernetes.io", std::move(private_claims));
  payload.set("nbf", seconds(now));
  payload.set("sub", std::string(kSubjectPrefix) + claims.ns + ":" + claims.name);
  out.token = pki::sign_token(state_->options.signing_key, api::to_json(payload));
  return out;
}

Result<ServiceAccountTokens::Verified> ServiceAccountTokens::verify(
    std::string_view token, const std::vector<std::string>& audiences) const {
  SKIFF_TRY(const pki::VerifiedToken verified, pki::verify_token(token, state_->keys));
  SKIFF_TRY(const Value claims, api::parse_json(verified.claims_json));
  if (claims["iss"].as_string() == kLegacyIssuer) {
    return from_legacy_claims(claims, state_->options.audiences, audiences);
  }
  if (claims["iss"].as_string() != state_->options.issuer) {
    return token_error("the token has an unknown issuer");
  }
  const std::int64_t now = seconds(state_->env.clock->wall());
  if (claims["exp"].as_int() <= now - kLeeway)
    return token_error("service account token has expired");
  if (claims["nbf"].as_int() > now + kLeeway) {
    return token_error("service account token is not valid yet");
  }
  Verified out;
  const auto& wanted = audiences.empty() ? state_->options.audiences : audiences;
  const std::set<std::string_view> accepted(wanted.begin(), wanted.end());
  for (const std::string& a : audiences_of(claims["aud"])) {
    if (accepted.contains(a)) out.audiences.push_back(a);
  }
  if (out.audiences.empty()) return token_error("token audiences do not match this server");
  const Value& private_claims = claims["kubernetes.io"];
  out.ns = private_claims["namespace"].as_string();
  out.name = private_claims["serviceaccount"]["name"].as_string();
  out.uid = private_claims["serviceaccount"]["uid"].as_string();
  SKIFF_CHECK(set_user(claims, out));
  for (const auto& [kind, member] :
       {std::pair("Pod", "pod"), std::pair("Secret", "secret"), std::pair("Node", "node")}) {
    if (!out.bound_kind.empty() || !private_claims.has(member)) continue;
    out.bound_kind = kind;
    out.bound_name = private_claims[member]["name"].as_string();
    out.bound_uid = private_claims[member]["uid"].as_string();
  }
  add_extra(out.user, "credential-id",
            claims["jti"].is_string() ? "JTI=" + claims["jti"].as_string() : "");
  add_extra(out.user, "node-name", private_claims["node"]["name"].as_string());
  add_extra(out.user, "node-uid", private_claims["node"]["uid"].as_string());
  add_extra(out.user, "pod-name", private_claims["pod"]["name"].as_string());
  add_extra(out.user, "pod-uid", private_claims["pod"]["uid"].as_string());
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
