// What the Job of a HelmChart may do, and who may therefore write one.
#pragma once

#include "skiff/controlplane/apiserver/extensions.hpp"

namespace skiff::helm {

// The Job of a HelmChart in this namespace is bound to this ClusterRole. Other Jobs are granted
// nothing, because whoever can run a pod in a namespace can use all of its ServiceAccounts.
inline constexpr const char* kPrivilegedNamespace = "kube-system";
inline constexpr const char* kPrivilegedRole = "cluster-admin";

// A PermissionRule: whoever writes a HelmChart or a HelmChartConfig must be allowed to do what the
// controller then does: create a Job and, in kube-system, bind its ServiceAccount to cluster-admin.
std::vector<apiserver::RequiredPermission> chart_permissions(
    const registry::AdmissionRequest& request);

}  // namespace skiff::helm
