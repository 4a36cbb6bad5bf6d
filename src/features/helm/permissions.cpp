#include "permissions.hpp"

namespace skiff::helm {

std::vector<apiserver::RequiredPermission> chart_permissions(
    const registry::AdmissionRequest& request) {
  if (request.resource->group != "helm.cattle.io" || request.target->subresource == "status")
    return {};
  const std::string& ns = request.target->ns;
  const apiserver::Attributes job{.verb = "create", .group = "batch", .resource = "jobs", .ns = ns};
  std::vector<apiserver::RequiredPermission> required{{job, "a HelmChart runs a Job"}};
  if (ns != kPrivilegedNamespace) return required;
  const apiserver::Attributes binding{.verb = "bind",
                                      .group = "rbac.authorization.k8s.io",
                                      .resource = "clusterroles",
                                      .name = kPrivilegedRole};
  required.push_back({binding, "a HelmChart in " + ns + " runs as " + binding.name});
  return required;
}

}  // namespace skiff::helm
