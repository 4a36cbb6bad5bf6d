// User impersonation (kubectl --as); see "User impersonation" in the Kubernetes documentation.
#pragma once

#include "authz/authorizer.hpp"
#include "request/context.hpp"

namespace skiff::apiserver {

// Returns the effective user: the one that the Impersonate-* headers name, or else c.real_user
// (upstream: WithImpersonation). Sets c.impersonation_constraint. Fails with forbidden or
// bad_request.
Result<UserPtr> impersonate(Context& c, AccessChecks& checks);

}  // namespace skiff::apiserver
