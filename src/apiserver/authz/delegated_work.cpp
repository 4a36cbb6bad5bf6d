#include "authz/delegated_work.hpp"

#include "skiff/wellknown/local_path.hpp"

namespace skiff::apiserver {
namespace {

Result<void> require_for(AccessChecks& checks, const registry::AdmissionRequest& request,
                         const Attributes& a, std::string_view purpose) {
  const Result<void> allowed = checks.require(*request.context->user, a);
  if (allowed) return {};
  return Error{Code::forbidden, std::string(purpose) + ": " + allowed.error().message};
}

}  // namespace

Result<void> admit_volume_restore(AccessChecks& checks, const registry::AdmissionRequest& request) {
  const auto source = [](const api::Value* claim) -> const std::string& {
    return api::object_meta(claim).annotations()[wellknown::local_path::kRestoreFrom];
  };
  const std::string& volume = source(request.object);
  if (volume.empty() || volume == source(request.old)) return {};
  const Attributes a{
      .verb = "get", .resource = "persistentvolumes", .subresource = "history", .name = volume};
  return require_for(checks, request, a,
                     std::string("the annotation ") + wellknown::local_path::kRestoreFrom +
                         " gives access to the data of a deleted volume");
}

Result<void> admit_delegation(AccessChecks& checks, const registry::AdmissionRequest& request,
                              const DelegationRule& rule) {
  if (request.target->subresource == "status") return {};
  for (const RequiredPermission& p : rule.permissions(request.target->ns)) {
    const Attributes a{
        .verb = p.verb, .group = p.group, .resource = p.resource, .ns = p.ns, .name = p.name};
    SKIFF_CHECK(require_for(checks, request, a, p.purpose));
  }
  return {};
}

}  // namespace skiff::apiserver
