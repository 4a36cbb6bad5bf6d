// The feature of auto-deploying manifests.
#include "skiff/features/manifests/feature.hpp"

#include "manifests.hpp"
#include "skiff/features/manifests/preview.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/program/cmdutil/flags.hpp"
#include "skiff/program/daemon/data_dir_lock.hpp"
#include "skiff/program/daemon/node_options.hpp"

namespace skiff::manifests {
namespace {

class ManifestsFeature final : public Feature {
 public:
  Maturity maturity() const override { return Maturity::stable; }

  void add_flags(cmdutil::Flags& flags, Role role) override {
    if (role != Role::server) return;
    flags.group("Add-ons");
    flags.add(
        "manifests", &directories_, "DIR,...",
        "directories of manifests to deploy automatically, in addition to DATA_DIR/manifests");
  }

  Result<void> start_server(const ServerContext& server, TaskGroup& group) override {
    if (!server.scope.addons) return {};
    const Env env = component_env(server.env, "manifests");
    const auto create = [this, env, server]() -> Result<void> {
      ManifestController::Options options;
      options.directories = directories_;
      options.directories.push_back(server.options.data_dir + "/manifests");
      SKIFF_CHECK(daemon::make_data_dir(options.directories.back()));
      options.record = server.options.data_dir + "/manifests.json";
      controller_ = std::make_unique<ManifestController>(env, server.registry, std::move(options));
      return {};
    };
    SKIFF_CHECK(create());
    supervise(env, group, &controller_, create);
    return {};
  }

  void stop_server() override { controller_.reset(); }

 private:
  std::vector<std::string> directories_;
  std::unique_ptr<ManifestController> controller_;
};

}  // namespace

std::unique_ptr<controllers::Controller> make_preview_controller(
    Env env, registry::Registry& registry, const std::string& directory,
    std::function<bool(const std::string& path)> ignored) {
  ManifestController::Options options{{directory}, "", std::move(ignored)};
  return controllers::make_controller<ManifestController>(env, registry, std::move(options));
}

std::unique_ptr<Feature> make_feature() { return std::make_unique<ManifestsFeature>(); }

}  // namespace skiff::manifests
