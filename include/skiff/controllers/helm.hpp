// The Helm controller for k3s' HelmChart and HelmChartConfig (helm.cattle.io/v1). A Job runs helm
// to install, upgrade or uninstall each chart. Separate from Controllers because it needs its own
// CRDs.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "skiff/client/reconcile.hpp"

namespace skiff::controllers {

struct HelmSettings {
  std::string job_image;  // default for charts that specify no image
  // Environment of the Jobs: this server's HTTP_PROXY and related variables.
  std::vector<std::pair<std::string, std::string>> environment;
  std::int64_t api_port = 6443;  // where bootstrap Jobs reach the API server on their node
  std::string static_dir;        // holds the files of https://%{KUBERNETES_API}%/static/ charts
};

class HelmCharts {
 public:
  // As Controllers: constructed before informers.start(); `client` and `informers` outlive this,
  // and this outlives the group given to start().
  HelmCharts(Env env, client::Client& client, client::InformerFactory& informers,
             HelmSettings settings);
  ~HelmCharts();

  // Creates the CRDs if they are missing and starts reconciling.
  void start(TaskGroup& group);

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace skiff::controllers
