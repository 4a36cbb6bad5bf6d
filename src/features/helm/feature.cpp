// The Helm feature: runs the controller for HelmCharts, and limits who may write them.
#include "skiff/features/helm/feature.hpp"

#include <cstdlib>

#include "helm.hpp"
#include "permissions.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/proxy.hpp"
#include "skiff/program/cmdutil/flags.hpp"
#include "skiff/program/daemon/node_options.hpp"

namespace skiff::helm {
namespace {

HelmSettings helm_settings(const daemon::NodeOptions& options, const std::string& job_image) {
  HelmSettings out;
  out.job_image = job_image;
  out.api_port = options.https_port;
  out.static_dir = options.data_dir + "/static";
  std::string no_proxy = http::proxy_exceptions();
  for (const char* name : {"all_proxy", "ALL_PROXY", "http_proxy", "HTTP_PROXY", "https_proxy",
                           "HTTPS_PROXY", "no_proxy", "NO_PROXY"}) {
    const char* value = std::getenv(name);
    if (value == nullptr || *value == '\0') continue;
    if (iequals(name, "no_proxy")) {
      no_proxy += std::string(",") + value;
    } else {
      out.environment.emplace_back(name, value);
    }
  }
  if (!out.environment.empty()) out.environment.emplace_back("NO_PROXY", no_proxy);
  return out;
}

class HelmFeature final : public Feature {
 public:
  Maturity maturity() const override { return Maturity::stable; }

  Component component() const override { return {.name = "helm"}; }

  void add_flags(cmdutil::Flags& flags, Role role) override {
    if (role != Role::server) return;
    flags.group("Add-ons");
    flags.add("helm-job-image", &job_image_, "IMAGE",
              "image that installs HelmCharts that set no jobImage (default {})");
  }

  Result<void> add_controllers(const daemon::NodeOptions& server, Controllers& out) const override {
    if (server.disabled(component().name)) return {};
    const auto make = [this, &server](controllers::Context context) {
      return make_helm_controller(context, helm_settings(server, job_image_));
    };
    // A chart may contain anything, including roles.
    out.push_back({.name = "helm-controller",
                   .account = "helm-controller",
                   .make = make,
                   .privileged = true});
    return {};
  }

  // Also if the controller is disabled here, because another server may run it.
  Result<void> add_routes(const ServerContext&, apiserver::Options& api) override {
    api.permission_rules.push_back(chart_permissions);
    return {};
  }

 private:
  std::string job_image_ = "rancher/klipper-helm:v0.14.3-build20261222";
};

}  // namespace

std::unique_ptr<Feature> make_feature() { return std::make_unique<HelmFeature>(); }

}  // namespace skiff::helm
