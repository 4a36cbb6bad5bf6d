#include "permissions.hpp"

namespace skiff::helm {

apiserver::DelegationRule delegation_rule() {
  const auto permissions = [](const std::string& ns) {
    std::vector<apiserver::RequiredPermission> out;
    out.push_back({.verb = "create",
                   .group = "batch",
                   .resource = "jobs",
                   .ns = ns,
                   .purpose = "a HelmChart runs a Job"});
    if (ns != kPrivilegedNamespace) return out;
    out.push_back({.verb = "bind",
                   .group = "rbac.authorization.k8s.io",
                   .resource = "clusterroles",
                   .name = kPrivilegedRole,
                   .purpose = "a HelmChart in " + ns + " runs as " + kPrivilegedRole});
    return out;
  };
  return {"helm.cattle.io", permissions};
}

}  // namespace skiff::helm
