#include "authz/delegated_work.hpp"

#include "skiff/api/helm_chart.hpp"
#include "skiff/api/local_path.hpp"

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
    return api::object_meta(claim).annotations()[api::local_path::kRestoreFrom];
  };
  const std::string& volume = source(request.object);
  if (volume.empty() || volume == source(request.old)) return {};
  const Attributes a{
      .verb = "get", .resource = "persistentvolumes", .subresource = "history", .name = volume};
  return require_for(checks, request, a,
                     std::string("the annotation ") + api::local_path::kRestoreFrom +
                         " gives access to the data of a deleted volume");
}

Result<void> admit_helm_chart(AccessChecks& checks, const registry::AdmissionRequest& request) {
  if (request.target->subresource == "status") return {};
  const std::string& ns = request.target->ns;
  const Attributes job{.verb = "create", .group = "batch", .resource = "jobs", .ns = ns};
  SKIFF_CHECK(require_for(checks, request, job, "a HelmChart runs a Job"));
  if (ns != api::helm_chart::kPrivilegedNamespace) return {};
  const Attributes binding{.verb = "bind",
                           .group = "rbac.authorization.k8s.io",
                           .resource = "clusterroles",
                           .name = api::helm_chart::kPrivilegedRole};
  return require_for(checks, request, binding, "a HelmChart in " + ns + " runs as " + binding.name);
}

}  // namespace skiff::apiserver
