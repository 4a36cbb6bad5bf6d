// Identity and access reviews, such as TokenReview and SubjectAccessReview. They are not stored.
#pragma once

#include "authn/authenticate.hpp"
#include "authz/authorizer.hpp"
#include "request/context.hpp"

namespace skiff::apiserver {

// Returns a valid access review of any kind with its status. It is about `self` if that is not
// null, and otherwise about the user in its spec.
Task<api::Value> answer_access_review(Authorizer* authorizer, UserPtr self, api::Value doc);

// `access` may be null.
class ReviewHandler {
 public:
  ReviewHandler(Env env, registry::Registry& registry, Authenticator& authenticator,
                LegacyTokenTracker& legacy_tokens, Authorizer& authorizer, Access* access)
      : env_(env),
        registry_(registry),
        authenticator_(authenticator),
        legacy_tokens_(legacy_tokens),
        authorizer_(authorizer),
        access_(access) {}

  Task<Result<http::Response>> serve(Context* context);  // create

 private:
  Task<Result<api::Value>> token_review(Context* c, api::Value doc);
  Result<api::Value> rules_review(const Context& c, api::Value doc);

  Env env_;
  registry::Registry& registry_;
  Authenticator& authenticator_;
  LegacyTokenTracker& legacy_tokens_;
  Authorizer& authorizer_;
  Access* access_;
};

}  // namespace skiff::apiserver
