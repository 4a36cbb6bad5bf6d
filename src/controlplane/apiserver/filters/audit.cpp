#include "filters/audit.hpp"

#include "access/state.hpp"

namespace skiff::apiserver {

std::string audit_id_of(const http::Request& request, Random& random) {
  const std::string_view given = request.headers.get("Audit-ID");
  return given.empty() ? random.uuid() : std::string(given.substr(0, 64));
}

std::unique_ptr<AuditEntry> begin_audit(Access* access, const Context& c,
                                        const Result<void>& allowed) {
  Audit* audit = access ? access->state().audit.get() : nullptr;
  if (!audit) return nullptr;
  AuditedRequest audited;
  audited.request = &c.request;
  audited.info = &c.info;
  audited.user = c.real_user.get();
  if (c.user && c.user != c.real_user) audited.impersonated = c.user.get();
  audited.id = c.audit_id;
  audited.allowed = allowed.has_value();
  audited.reason = c.reason;
  return audit->begin(audited);
}

}  // namespace skiff::apiserver
