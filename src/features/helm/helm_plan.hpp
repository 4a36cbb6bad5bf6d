// The pure part of the Helm controller: builds the objects that a HelmChart needs.
//
// The kinds (helm.cattle.io/v1) and the Job's arguments, environment and files are compatible with
// k3s, so its manifests and images work unchanged.
#pragma once

#include <string>
#include <vector>

#include "helm.hpp"

namespace skiff::helm {

using api::ObjectPtr;
using api::Value;

inline constexpr const char* kHelmHash = "helmcharts.helm.cattle.io/configHash";
inline constexpr const char* kHelmChartLabel = "helmcharts.helm.cattle.io/chart";

// Secrets that spec.valuesSecrets of the chart and of its config name, by name; those that are not
// there are missing.
using HelmSecrets = std::vector<ObjectPtr>;

struct HelmInstall {
  std::string hash;           // hash of all of helm's inputs
  std::vector<Value> needed;  // the Job's dependencies: values, chart, ServiceAccount and RBAC
  Value job;
};

// Returns "" if this controller manages the chart, else the reason why not.
std::string helm_unmanaged(const Value& chart);
// Names of Secrets whose changes are to reach the release.
std::vector<std::string> helm_watched_secrets(const Value& chart, const Value& config);

// `config`: the HelmChartConfig of the same name, or null.
HelmInstall plan_install(const api::Object& chart, const Value& config, const HelmSecrets& secrets,
                         const HelmSettings& settings);
// Returns the uninstall Job of a terminating chart, with its dependencies.
HelmInstall plan_uninstall(const api::Object& chart, const HelmSettings& settings);

std::string install_job_name(const Value& chart);
std::string uninstall_job_name(const Value& chart);
std::string helm_account_name(const Value& chart);
// Whether the Job gets a ClusterRoleBinding (permissions.hpp).
bool helm_is_privileged(const Value& chart);
// The name of the Job's ClusterRoleBinding, which the garbage collector cannot clean up.
std::string helm_binding_name(const Value& chart);
std::string helm_target_namespace(const Value& chart);

// status of a chart whose Job is `job` (null: not made yet).
Value helm_status(const Value& chart, const Value& job);

inline constexpr const char* kHelmController = "helm-controller";

}  // namespace skiff::helm
