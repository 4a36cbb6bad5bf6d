// The pure part of the Helm controller: builds the objects that a HelmChart needs.
//
// The kinds (helm.cattle.io/v1) and the Job's arguments, environment and files are compatible with
// k3s, so its manifests and images work unchanged.
#pragma once

#include <string>
#include <vector>

#include "objects.hpp"
#include "skiff/controllers/helm.hpp"

namespace skiff::controllers {

inline constexpr const char* kHelmHash = "helmcharts.helm.cattle.io/configHash";
inline constexpr const char* kHelmChartLabel = "helmcharts.helm.cattle.io/chart";

// Secrets that spec.valuesSecrets of the chart and of its config name, by name; those that are not
// there are missing.
using HelmSecrets = std::vector<ObjectPtr>;

struct HelmInstall {
  std::string hash;           // of everything that decides what helm does
  std::vector<Value> needed;  // the Job's dependencies: values, chart, ServiceAccount and RBAC
  Value job;
};

// Who is to look after this chart: "" for us, else why we do not.
std::string helm_not_ours(const Value& chart);
// Names of Secrets whose changes are to reach the release.
std::vector<std::string> helm_watched_secrets(const Value& chart, const Value& config);

// `config`: the HelmChartConfig of the same name, or null.
HelmInstall plan_install(const api::Object& chart, const Value& config, const HelmSecrets& secrets,
                         const HelmSettings& settings);
// The Job that takes the release of a chart that is being deleted away, with what it needs.
HelmInstall plan_uninstall(const api::Object& chart, const HelmSettings& settings);

std::string install_job_name(const Value& chart);
std::string uninstall_job_name(const Value& chart);
std::string helm_account_name(const Value& chart);
// The ClusterRoleBinding of the Job's account: nobody's garbage collector knows whose it is.
std::string helm_binding_name(const Value& chart);
std::string helm_target_namespace(const Value& chart);

// status of a chart whose Job is `job` (null: not made yet).
Value helm_status(const Value& chart, const Value& job);

inline constexpr const char* kHelmController = "helm-controller";

}  // namespace skiff::controllers
