// The Helm controller for k3s' HelmChart and HelmChartConfig (helm.cattle.io/v1). A Job runs helm
// to install, upgrade or uninstall each chart.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "skiff/api/controller/controller.hpp"

namespace skiff::helm {

inline constexpr const char* kHelmController = "helm-controller";

struct HelmSettings {
  std::string job_image;  // default for charts that specify no image
  // Environment of the Jobs: this server's HTTP_PROXY and related variables.
  std::vector<std::pair<std::string, std::string>> environment;
  std::int64_t api_port = 6443;  // where bootstrap Jobs reach the API server on their node
  std::string static_dir;        // holds the files of https://%{KUBERNETES_API}%/static/ charts
};

// The controller creates the CRDs if they are missing.
std::unique_ptr<controllers::Controller> make_helm_controller(controllers::Context context,
                                                              HelmSettings settings);

}  // namespace skiff::helm
