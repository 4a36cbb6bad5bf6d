// The installation feature: the system service, its upgrades and its removal.
#include "skiff/features/install/feature.hpp"

#include "commands.hpp"
#include "probation.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/program/daemon/node_options.hpp"
#include "skiff/storage/store/cluster_version.hpp"
#include "upgrade.hpp"

namespace skiff::install {
namespace {

class InstallFeature final : public Feature {
 public:
  Maturity maturity() const override { return Maturity::stable; }

  std::vector<Command> commands() const override {
    return {
        {"prepare", prepare_main, Command::Section::local_clusters,
         "prepare this host for local clusters without root; needs sudo"},
        {"install", install_main, Command::Section::nodes,
         "install or upgrade a server or agent as a system service"},
        {"generalize", generalize_main, Command::Section::nodes,
         "make this machine's disk an image for a fleet; deletes the cluster"},
        {"uninstall", uninstall_main, Command::Section::nodes, "remove the service and its data"}};
  }

  bool undoes_failed_start(const daemon::NodeOptions& options) const override {
    return is_upgrade_pending(options.data_dir) || is_on_probation(options.data_dir);
  }

  Result<void> add_routes(const ServerContext& server, apiserver::Options& /*api*/) override {
    cluster_version_ = [&store = server.registry.store()] {
      return store::read_cluster_version(store);
    };
    return discard_saved_state(server.options.data_dir);
  }
  void stop_server() override { cluster_version_ = nullptr; }

  void on_ready(const daemon::NodeOptions& options) const override {
    confirm_upgrade(options.data_dir);
  }

  void start_after_ready(Env env, const daemon::NodeOptions& options, TaskGroup& group) override {
    if (!is_on_probation(options.data_dir)) return;
    supervise(env, "probation", group, [this, env, &options](TaskGroup& tasks) {
      tasks.spawn("probation", watch_probation(env, options.data_dir, cluster_version_,
                                               own_health_check(env, options)));
    });
  }

  void add_node_problems(const daemon::NodeOptions& options,
                         std::vector<cmdutil::StatusWarning>& problems) const override {
    if (auto warning = rollback_warning(options.data_dir)) problems.push_back(std::move(*warning));
  }

 private:
  std::function<Result<ClusterVersion>()> cluster_version_;  // null on an agent
};

}  // namespace

std::unique_ptr<Feature> make_feature() { return std::make_unique<InstallFeature>(); }

}  // namespace skiff::install
