// The pure part of the Helm controller: builds the objects that a HelmChart needs.
//
// The kinds (helm.cattle.io/v1) and the Job's arguments, environment and files are compatible with
// k3s, so its manifests and images work unchanged.
#pragma once

#include <string>
#include <vector>

#include "helm.hpp"
#include "skiff/api/editors/batch.hpp"
#include "skiff/features/helm/editors/helm.hpp"
#include "skiff/features/helm/inputs.hpp"

namespace skiff::helm {

using api::ObjectPtr;
using api::Value;
using api::helmv1::HelmChart;
using api::helmv1::HelmChartConfig;

inline HelmChart view_of(const api::Object& chart) { return HelmChart(chart.root()); }

inline constexpr const char* kConfigHashAnnotation = "helmcharts.helm.cattle.io/configHash";

// Secrets that spec.valuesSecrets of the chart and of its config name, if they exist.
using HelmSecrets = std::vector<api::Ptr<api::corev1::Secret>>;

struct HelmJobPlan {
  std::string hash;  // of the whole Job and its files
  std::vector<Value>
      dependencies;  // the Job's dependencies: values, chart, ServiceAccount and RBAC
  api::Document<api::batchv1::Job> job;
};

// Returns "" if this controller manages the chart, else the reason why not.
std::string unmanaged_reason(HelmChart chart);
// Names of Secrets whose changes upgrade the release.
std::vector<std::string> helm_watched_secrets(HelmChart chart, HelmChartConfig config);

// `config`: the HelmChartConfig of the same name, which need not be set.
HelmJobPlan plan_install(const api::Object& chart, HelmChartConfig config,
                         const HelmSecrets& secrets, const HelmSettings& settings);
// The hash of the chart and its values. It leaves out how Helm is run, such as timeouts and the
// server's settings. Changing how it is computed would upgrade every release.
std::string input_hash(HelmChart chart, HelmChartConfig config, const HelmSecrets& secrets);
// Whether `job` makes the Job of plan_install() unnecessary.
bool is_current(api::batchv1::Job job, const HelmJobPlan& plan);
// Changes the failure policy from reinstall to retry, but not the hash. Returns false if the Job
// has another policy.
bool forbid_reinstall(HelmJobPlan& plan);
// Returns the uninstall Job of a terminating chart, with its dependencies.
HelmJobPlan plan_uninstall(const api::Object& chart, const HelmSettings& settings);

std::string install_job_name(HelmChart chart);
std::string uninstall_job_name(HelmChart chart);
std::string helm_account_name(HelmChart chart);
// Whether the Job gets a ClusterRoleBinding (permissions.hpp).
bool helm_is_privileged(HelmChart chart);
// The name of the Job's ClusterRoleBinding, which the garbage collector cannot clean up.
std::string helm_binding_name(HelmChart chart);
std::string helm_target_namespace(HelmChart chart);

// Returns the chart's status. `job` is not set if it has not been created yet.
api::Document<api::helmv1::HelmChartStatus> helm_status(HelmChart chart, api::batchv1::Job job);

}  // namespace skiff::helm
