// Authentication by client certificate, static token, ServiceAccount token or bootstrap token.
#pragma once

#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "authn/legacy_tokens.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"

namespace skiff::apiserver {

using registry::UserPtr;

// The entry of User::extra that holds the key ID of a node's client certificate.
inline constexpr std::string_view kNodeKeyExtra = "skiff.io/node-key";

// The clock skew that is allowed for the times of a ServiceAccount token.
inline constexpr std::chrono::seconds kTokenLeeway{60};

class Authenticator {
 public:
  Authenticator(Env env, registry::Registry& registry, ServiceAccountTokens* tokens,
                std::vector<StaticToken> static_tokens);

  // Returns null if there are no credentials. Fails with unauthorized if they are invalid. Sets
  // `legacy` for the token of a Secret, even if that is invalidated.
  Result<UserPtr> authenticate(const http::Request& request, LegacyTokenUse& legacy);

  // Authenticates a token for a TokenReview. Reduces `audiences` (empty: the server's own) to those
  // that the token has, or on failure to the server's own.
  Result<UserPtr> check_token(std::string_view token, std::vector<std::string>& audiences,
                              LegacyTokenUse& legacy);

  // Whether a token that was just rejected was signed by this cluster, and may be valid for a
  // ServiceAccount or pod that this server has not seen yet.
  bool may_be_valid_elsewhere(std::string_view token);

  // The server's own.
  std::vector<std::string> audiences() const {
    return tokens_ ? tokens_->audiences() : std::vector<std::string>();
  }

  static UserPtr anonymous();

 private:
  struct CacheEntry {
    ServiceAccountTokens::Verified verified;
    UserPtr user;
    TimePoint expires;
  };
  struct CertificateUser {
    UserPtr user;
    std::string node;  // "" unless the certificate is a node's
    std::string node_key;
    WallTime not_after;
  };
  static Result<CertificateUser> parse_certificate(const http::ClientCertificate& certificate);
  Result<UserPtr> from_certificate(const http::ClientCertificate& certificate);
  Result<UserPtr> from_token(std::string_view token, LegacyTokenUse& legacy);
  Result<UserPtr> from_bootstrap_token(std::string_view token) const;
  Result<void> check_objects_exist(const ServiceAccountTokens::Verified& v, std::string_view token,
                                   LegacyTokenUse& legacy) const;

  Env env_;
  registry::Registry& registry_;
  ServiceAccountTokens* tokens_;
  std::vector<std::pair<std::string, UserPtr>> static_tokens_;
  // Checking a signature costs more than the rest of a request; both caches are bounded.
  std::unordered_map<std::string, CertificateUser> certificates_;  // by DER
  std::unordered_map<std::string, CacheEntry> token_cache_;
};

// The tokens that upstream's token controller writes into Secrets. skiff accepts them, as after an
// import or with upstream's kube-controller-manager, and issues none.

inline constexpr std::string_view kLegacyIssuer = "kubernetes/serviceaccount";
// ServiceAccountTokens::Verified::bound_kind of such a token. It names its Secret without a UID.
inline constexpr std::string_view kLegacySecret = "LegacySecret";
// That of a token which is bound to a Secret, and lasts as long as those of the token controller.
inline constexpr std::string_view kLongLivedSecret = "LongLivedSecret";

}  // namespace skiff::apiserver
