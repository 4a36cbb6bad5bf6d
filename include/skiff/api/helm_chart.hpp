// Names that the Helm controller and the admission of HelmCharts share.
#pragma once

namespace skiff::api::helm_chart {

inline constexpr const char* kGroup = "helm.cattle.io";
// The Job of a HelmChart in this namespace is bound to this ClusterRole. Other Jobs are granted
// nothing, because whoever can run a pod in a namespace can use all of its ServiceAccounts.
inline constexpr const char* kPrivilegedNamespace = "kube-system";
inline constexpr const char* kPrivilegedRole = "cluster-admin";

}  // namespace skiff::api::helm_chart
