// The state of Access, internal to the API server.
#pragma once

#include "audit/audit.hpp"
#include "authn/jwt_issuer.hpp"
#include "authn/request_header.hpp"
#include "authz/access_webhook.hpp"
#include "authz/authorizer.hpp"
#include "skiff/controlplane/apiserver/access.hpp"
#include "skiff/lib/base/followed_file.hpp"

namespace skiff::apiserver {

// Where requests without credentials are passed to the authorizers.
struct AnonymousAccess {
  bool enabled = false;
  std::vector<std::string> paths;  // empty: all

  bool operator==(const AnonymousAccess&) const = default;
};

struct Access::State {
  explicit State(Env e) : env(e) {}

  // Returns true if an external service is consulted, so that a request may have to wait.
  bool uses_remote_auth() const {
    return !issuers.empty() || token_webhook || uses(Authorizer::Mode::webhook);
  }
  bool uses(Authorizer::Mode mode) const {
    return std::ranges::count(*authorizers, mode, &Authorizer::Member::mode) > 0;
  }
  // Never with AlwaysAllow, which would let everybody do everything.
  bool admits_anonymous(std::string_view path) const {
    return anonymous.enabled && !uses(Authorizer::Mode::always_allow) &&
           (anonymous.paths.empty() || std::ranges::count(anonymous.paths, path) > 0);
  }
  // Authenticates an externally issued token. Fails with unauthorized if no authenticator accepts
  // it.
  Task<Result<AuthenticatedToken>> authenticate(std::string token, TokenAudiences audiences);

  Env env;
  std::unique_ptr<Audit> audit;  // null: auditing is off
  AnonymousAccess anonymous;
  std::string service_account_issuer;  // none of `issuers` may have this URL
  std::optional<RequestHeaderAuthenticator> request_header;
  std::unique_ptr<TokenWebhook> token_webhook;
  ResponseCache<AuthenticatedToken> token_cache;  // only for the server's own audiences

  // A change of the files replaces these.
  FollowedFile authentication_file, authorization_file;
  std::vector<std::shared_ptr<JwtIssuer>> issuers;
  std::shared_ptr<const Authorizer::Members> authorizers;
};

// config.cpp: reads what the settings name into `state`.
Task<Result<void>> read_authentication(Access::State* state, AuthenticationSettings settings);
Task<Result<void>> read_authorization(Access::State* state, AuthorizationSettings settings);
// Apply each valid change of the configuration file, if there is one, until they are cancelled.
Task<void> follow_authentication_file(Access::State* state);
Task<void> follow_authorization_file(Access::State* state);

}  // namespace skiff::apiserver
