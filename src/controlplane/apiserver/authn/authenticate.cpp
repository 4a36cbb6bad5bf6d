#include "authn/authenticate.hpp"

#include <set>

#include "authz/authorizer.hpp"
#include "authz/node_authorizer.hpp"
#include "common/user_info.hpp"
#include "skiff/controlplane/apiserver/node_bindings.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/lib/pki/subject_uid.hpp"

namespace skiff::apiserver {
namespace {

constexpr std::size_t kMaxCached = 4096;
constexpr Duration kTokenCacheTtl = 10s;
constexpr std::string_view kBootstrappers = "system:bootstrappers";

Error unauthorized() { return {Code::unauthorized, "Unauthorized"}; }

// Deleting a token Secret or replacing its token revokes that. Upstream's controller fills such
// Secrets with legacy tokens, and skiff's with long-lived bound ones.
Result<void> check_token_secret(registry::Registry& registry,
                                const ServiceAccountTokens::Verified& v, std::string_view token,
                                LegacyTokenUse& legacy) {
  const auto item = registry.get({api::find_resource("", "v1", "secrets"), v.ns, v.bound_name, ""});
  if (!item) return unauthorized();
  registry::ObjectPtr secret = registry::object_of(*item);
  const api::corev1::Secret view(secret->root());
  if (v.bound_kind == kLegacySecret) {
    if (view.deleting()) return unauthorized();
  } else if (view.type() != "kubernetes.io/service-account-token") {
    return {};
  }
  const auto held = base64_decode(view.data()["token"]);
  if (!held || !pki::constant_time_equal(*held, token)) {
    if (v.bound_kind == "Secret") return {};  // from the TokenRequest API
    return unauthorized();
  }
  const auto account =
      registry.get({api::find_resource("", "v1", "serviceaccounts"), v.ns, v.name, ""});
  if (!account) return unauthorized();
  legacy = {std::move(secret), registry::object_of(*account)};
  if (legacy.is_invalidated()) return unauthorized();
  return {};
}

// "Authenticating with Bootstrap Tokens" of the Kubernetes documentation: ID.SECRET.
constexpr std::size_t kTokenIdLength = 6;
constexpr std::size_t kTokenSecretLength = 16;

bool is_bootstrap_token(std::string_view text) {
  constexpr std::string_view kAlphabet = "abcdefghijklmnopqrstuvwxyz0123456789";
  return text.size() == kTokenIdLength + 1 + kTokenSecretLength && text[kTokenIdLength] == '.' &&
         text.substr(0, kTokenIdLength).find_first_not_of(kAlphabet) == std::string_view::npos &&
         text.substr(kTokenIdLength + 1).find_first_not_of(kAlphabet) == std::string_view::npos;
}

// A token may grant only groups below system:bootstrappers.
bool is_bootstrap_group(std::string_view group) {
  constexpr std::size_t kMaxSuffix = 256;
  if (!group.starts_with(std::string(kBootstrappers) + ":")) return false;
  group.remove_prefix(kBootstrappers.size() + 1);
  return !group.empty() && group.size() <= kMaxSuffix && group.back() != ':' &&
         group.back() != '-' &&
         group.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789:-") ==
             std::string_view::npos;
}

}  // namespace

Authenticator::Authenticator(Env env, registry::Registry& registry, ServiceAccountTokens* tokens,
                             std::vector<StaticToken> static_tokens)
    : env_(env), registry_(registry), tokens_(tokens) {
  for (StaticToken& s : static_tokens) {
    if (s.token.empty()) continue;
    static_tokens_.emplace_back(std::move(s.token), authenticated(std::move(s.user)));
  }
}

UserPtr Authenticator::anonymous() {
  static const UserPtr user = std::make_shared<const User>(
      User{.name = "system:anonymous", .groups = {"system:unauthenticated"}});
  return user;
}

Result<Authenticator::CertificateUser> Authenticator::parse_certificate(
    const http::ClientCertificate& certificate) {
  auto user = std::make_shared<User>(
      *authenticated({.name = certificate.common_name, .groups = certificate.organizations}));
  const auto uid = pki::subject_uid(certificate.der);
  if (!uid) return unauthorized();
  user->uid = *uid;
  user->extra.emplace_back(
      "authentication.kubernetes.io/credential-id",
      std::vector<std::string>{"X509SHA256=" + pki::sha256_hex(certificate.der)});
  // A server acts as its node. It holds the CA's key, so binding the name to a key would add
  // nothing.
  if (std::ranges::count(certificate.organizations, kServersGroup) > 0) {
    user->name.insert(0, "system:node:");
    user->groups.emplace_back("system:nodes");
    return CertificateUser{user, "", "", certificate.not_after};
  }
  CertificateUser out{user, NodeAuthorizer::node_of(*user), "", certificate.not_after};
  if (out.node.empty()) return out;
  const auto parsed = pki::Certificate::from_der(certificate.der);
  if (!parsed) return out;  // without a key, it matches no binding
  out.node_key = parsed->public_key().id();
  user->extra.emplace_back(kNodeKeyExtra, std::vector<std::string>{out.node_key});
  return out;
}

Result<UserPtr> Authenticator::from_certificate(const http::ClientCertificate& certificate) {
  auto at = certificates_.find(certificate.der);
  if (at == certificates_.end()) {
    SKIFF_TRY(CertificateUser parsed, parse_certificate(certificate));
    const WallTime now = env_.clock->wall();
    std::erase_if(certificates_, [now](const auto& entry) { return entry.second.not_after < now; });
    if (certificates_.size() >= kMaxCached) certificates_.clear();
    at = certificates_.emplace(certificate.der, std::move(parsed)).first;
  }
  // Checked for every request, so that a replaced machine loses access at once.
  const auto& [user, node, node_key, not_after] = at->second;
  if (!node.empty()) SKIFF_CHECK(NodeBindings(registry_).check_key(node, node_key));
  return user;
}

// A token is valid only while its ServiceAccount and bound object exist, and were not due to be
// deleted over a minute ago.
Result<void> Authenticator::check_objects_exist(const ServiceAccountTokens::Verified& v,
                                                std::string_view token,
                                                LegacyTokenUse& legacy) const {
  const auto uid_of = [&](std::string_view plural, const std::string& ns,
                          const std::string& name) -> std::string {
    const auto item = registry_.get({api::find_resource("", "v1", plural), ns, name, ""});
    if (!item) return {};
    const auto field = [&](std::string_view member) {
      return registry::scan::text(registry::scan::find((*item)->value, {"metadata", member}));
    };
    // Otherwise a finalizer or an unreachable node would keep the token valid.
    if (const std::string deleted = field("deletionTimestamp"); !deleted.empty()) {
      const auto time = parse_time(deleted);
      if (!time || v.bound_kind == kLegacySecret || *time + kTokenLeeway < env_.clock->wall())
        return {};
    }
    return field("uid");
  };
  if (uid_of("serviceaccounts", v.ns, v.name) != v.uid) return unauthorized();
  if (v.bound_kind == "Pod" && uid_of("pods", v.ns, v.bound_name) != v.bound_uid) {
    return unauthorized();
  }
  const bool bound_to_secret = v.bound_kind == "Secret" || v.bound_kind == kLongLivedSecret;
  if (bound_to_secret && uid_of("secrets", v.ns, v.bound_name) != v.bound_uid) {
    return unauthorized();
  }
  if (bound_to_secret || v.bound_kind == kLegacySecret) {
    return check_token_secret(registry_, v, token, legacy);
  }
  if (v.bound_kind == "Node" && uid_of("nodes", "", v.bound_name) != v.bound_uid) {
    return unauthorized();
  }
  return {};
}

// Not cached, so deleting the Secret revokes the token immediately.
Result<UserPtr> Authenticator::from_bootstrap_token(std::string_view token) const {
  const std::string id(token.substr(0, kTokenIdLength));
  const auto item = registry_.get(
      {api::find_resource("", "v1", "secrets"), "kube-system", "bootstrap-token-" + id, ""});
  if (!item) return unauthorized();
  const registry::ObjectPtr secret = registry::object_of(*item);
  const auto field = [&](std::string_view name) {
    const auto text = base64_decode(api::corev1::Secret(secret->root()).data()[name]);
    return text ? *text : std::string();
  };
  const bool has_bootstrap_type =
      api::corev1::Secret(secret->root()).type() == "bootstrap.kubernetes.io/token";
  const bool valid =
      has_bootstrap_type && !secret->deleting() && field("token-id") == id &&
      pki::constant_time_equal(field("token-secret"), token.substr(kTokenIdLength + 1)) &&
      field("usage-bootstrap-authentication") == "true";
  if (!valid) return unauthorized();
  if (const std::string expiration = field("expiration"); !expiration.empty()) {
    const auto end = parse_time(expiration);
    if (!end || *end <= env_.clock->wall()) return unauthorized();
  }
  std::set<std::string> groups{std::string(kBootstrappers)};
  const std::string extra_groups = field("auth-extra-groups");
  for (std::string_view rest = extra_groups; !rest.empty();) {
    const std::string_view group = next_token(rest, ',');
    if (!is_bootstrap_group(group)) return unauthorized();
    groups.emplace(group);
  }
  return authenticated(
      {.name = "system:bootstrap:" + id, .groups = {groups.begin(), groups.end()}});
}

Result<UserPtr> Authenticator::from_token(std::string_view token, LegacyTokenUse& legacy) {
  for (const auto& [secret, user] : static_tokens_) {
    if (pki::constant_time_equal(secret, token)) return user;
  }
  if (is_bootstrap_token(token)) return from_bootstrap_token(token);
  if (!tokens_) return unauthorized();
  std::string key(token);
  const auto known = token_cache_.find(key);
  if (known != token_cache_.end() && known->second.expires > env_.clock->now()) {
    SKIFF_CHECK(check_objects_exist(known->second.verified, token, legacy));
    return known->second.user;
  }
  auto verified = tokens_->verify(token, {});
  if (!verified) return unauthorized();
  SKIFF_CHECK(check_objects_exist(*verified, token, legacy));
  auto user = std::make_shared<const User>(verified->user);
  constexpr std::size_t kMaxCachedTokenBytes = 2048;  // its holder chooses the audiences
  if (token.size() > kMaxCachedTokenBytes) return UserPtr(std::move(user));
  if (token_cache_.size() >= kMaxCached) token_cache_.clear();
  token_cache_.insert_or_assign(
      std::move(key), CacheEntry{std::move(*verified), user, env_.clock->now() + kTokenCacheTtl});
  return UserPtr(std::move(user));
}

Result<UserPtr> Authenticator::check_token(std::string_view token,
                                           std::vector<std::string>& audiences,
                                           LegacyTokenUse& legacy) {
  const std::vector<std::string> wanted = std::exchange(audiences, {});
  if (!tokens_) return wanted.empty() ? from_token(token, legacy) : Result<UserPtr>(unauthorized());
  for (const auto& own : tokens_->audiences()) {
    if (wanted.empty() || std::ranges::count(wanted, own) > 0) audiences.push_back(own);
  }
  auto verified = tokens_->verify(token, wanted);
  if (!verified) {
    // Only a token that names no audiences is valid for all of the server's.
    if (audiences.empty() || tokens_->verify(token, {})) return verified.error();
    return from_token(token, legacy);
  }
  SKIFF_CHECK(check_objects_exist(*verified, token, legacy));
  audiences = verified->audiences;
  return UserPtr(std::make_shared<const User>(std::move(verified->user)));
}

bool Authenticator::may_be_valid_elsewhere(std::string_view token) {
  return registry_.store().may_lag() && tokens_ && tokens_->verify(token, {}).has_value();
}

Result<UserPtr> Authenticator::authenticate(const http::Request& request, LegacyTokenUse& legacy) {
  const http::ConnectionInfo* connection = request.connection.get();
  Result<UserPtr> user = UserPtr();
  if (connection && connection->client_certificate) {
    const http::ClientCertificate& certificate = *connection->client_certificate;
    if (certificate.not_after < env_.clock->wall()) {
      user = unauthorized();                       // the connection has outlived it
    } else if (connection->tls_version.empty()) {  // a component in this process, which has no key
      SKIFF_TRY(const CertificateUser own, parse_certificate(certificate));
      return own.user;
    } else if (!certificate.common_name.empty()) {
      return from_certificate(certificate);
    }
  } else if (connection && !connection->client_certificate_error.empty()) {
    user = unauthorized();
  }
  // A token replaces a certificate that names nobody. Other schemes than Bearer are ignored.
  const std::string token = http::bearer_token(request);
  return token.empty() ? user : from_token(token, legacy);
}

}  // namespace skiff::apiserver
