// The state of Access, internal to the API server.
#pragma once

#include "access/webhooks.hpp"
#include "audit/audit.hpp"
#include "authn/jwt_issuer.hpp"
#include "skiff/apiserver/access.hpp"

namespace skiff::apiserver {

struct Access::State {
  explicit State(Env e) : env(e) {}

  // An entry of the authorizer chain, which is evaluated in order until one decides.
  struct Authority {
    enum class Kind : std::uint8_t { roles, webhook, everything, nothing };
    Kind kind = Kind::roles;
    std::unique_ptr<AccessWebhook> webhook;
  };

  // Returns true if an external service is consulted, so that a request may have to wait.
  bool asks_others() const { return !issuers.empty() || tokens || !authorities.empty(); }
  // Authenticates an externally issued token. Fails with unauthorized if no authenticator accepts
  // it.
  Task<Result<registry::UserPtr>> authenticate(std::string token);

  Env env;
  std::unique_ptr<Audit> audit;  // null: auditing is off
  std::vector<std::unique_ptr<JwtIssuer>> issuers;
  std::unique_ptr<TokenWebhook> tokens;
  AnswerCache<registry::UserPtr> known_tokens;
  std::vector<Authority> authorities;  // empty: RBAC decides
};

// config.cpp: reads what the settings name into `state`.
Task<Result<void>> read_authentication(Access::State* state, AuthenticationSettings settings);
Task<Result<void>> read_authorization(Access::State* state, AuthorizationSettings settings);

}  // namespace skiff::apiserver
