// User impersonation (kubectl --as); see "User impersonation" in the Kubernetes documentation.
#pragma once

#include "authz/authorizer.hpp"
#include "request/context.hpp"

namespace skiff::apiserver {

// Returns the effective user: the one that the Impersonate-* headers name, or else c.real_user
// (upstream: WithImpersonation). Fails with forbidden or bad_request.
Result<UserPtr> impersonate(const Context& c, AccessChecks& checks);

}  // namespace skiff::apiserver
