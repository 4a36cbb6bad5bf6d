// Checks that the effective user may make a request (upstream: WithAuthorization).
#pragma once

#include "authz/authorizer.hpp"
#include "request/context.hpp"

namespace skiff::apiserver {

// Sets c.reason, or fails with forbidden. The result is provisional while checks.pending().
Result<void> authorize_request(Context& c, AccessChecks& checks);

}  // namespace skiff::apiserver
