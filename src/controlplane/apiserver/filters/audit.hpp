// Starts the audit record of a request (upstream: WithAuditInit, WithAudit).
#pragma once

#include "audit/audit.hpp"
#include "request/context.hpp"

namespace skiff::apiserver {

// Returns the client's Audit-ID, truncated to 64 bytes, or a new one.
std::string audit_id_of(const http::Request& request, Random& random);

// Returns null if the request is not audited. `access` may be null. `allowed` is the result of
// authentication and authorization.
std::unique_ptr<AuditEntry> begin_audit(Access* access, const Context& c,
                                        const Result<void>& allowed);

}  // namespace skiff::apiserver
