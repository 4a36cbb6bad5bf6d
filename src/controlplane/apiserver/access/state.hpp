// The state of Access, internal to the API server.
#pragma once

#include "audit/audit.hpp"
#include "authn/jwt_issuer.hpp"
#include "authz/access_webhook.hpp"
#include "authz/authorizer.hpp"
#include "skiff/controlplane/apiserver/access.hpp"

namespace skiff::apiserver {

struct Access::State {
  explicit State(Env e) : env(e) {}

  // Returns true if an external service is consulted, so that a request may have to wait.
  bool uses_remote_auth() const {
    return !issuers.empty() || token_webhook || uses(Authorizer::Mode::webhook);
  }
  bool uses(Authorizer::Mode mode) const {
    return std::ranges::count(authorizers, mode, &Authorizer::Member::mode) > 0;
  }
  // Authenticates an externally issued token. Fails with unauthorized if no authenticator accepts
  // it.
  Task<Result<AuthenticatedToken>> authenticate(std::string token, TokenAudiences audiences);

  Env env;
  std::unique_ptr<Audit> audit;  // null: auditing is off
  std::vector<std::unique_ptr<JwtIssuer>> issuers;
  std::unique_ptr<TokenWebhook> token_webhook;
  ResponseCache<AuthenticatedToken> token_cache;  // only for the server's own audiences
  std::vector<Authorizer::Member> authorizers;    // in the configured order
};

// config.cpp: reads what the settings name into `state`.
Task<Result<void>> read_authentication(Access::State* state, AuthenticationSettings settings);
Task<Result<void>> read_authorization(Access::State* state, AuthorizationSettings settings);

}  // namespace skiff::apiserver
