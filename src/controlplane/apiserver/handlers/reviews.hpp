// Identity and access reviews, such as TokenReview and SubjectAccessReview. They are not stored.
#pragma once

#include "authn/authenticate.hpp"
#include "authz/authorizer.hpp"
#include "request/context.hpp"

namespace skiff::apiserver {

// `access` may be null.
class ReviewHandler {
 public:
  ReviewHandler(Env env, registry::Registry& registry, Authenticator& authenticator,
                Authorizer& authorizer, Access* access)
      : env_(env),
        registry_(registry),
        authenticator_(authenticator),
        authorizer_(authorizer),
        access_(access) {}

  Task<Result<http::Response>> serve(Context* context);  // create

 private:
  Task<Result<api::Value>> token_review(api::Value doc);
  Task<Result<api::Value>> access_review(const Context* c, api::Value doc);
  Result<api::Value> rules_review(const Context& c, api::Value doc);

  Env env_;
  registry::Registry& registry_;
  Authenticator& authenticator_;
  Authorizer& authorizer_;
  Access* access_;
};

}  // namespace skiff::apiserver
