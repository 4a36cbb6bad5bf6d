// The backup feature: a server's snapshots, and the commands that save, restore and copy its state.
#include "skiff/features/backup/feature.hpp"

#include <optional>

#include "commands.hpp"
#include "later_snapshots.hpp"
#include "lost_objects.hpp"
#include "paused_pods.hpp"
#include "recovery.hpp"
#include "routes.hpp"
#include "server_snapshots.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/membership/membership.hpp"

namespace skiff::backup {
namespace {

class BackupFeature final : public Feature, public membership::StateCopies {
 public:
  Maturity maturity() const override { return Maturity::stable; }

  std::vector<Command> commands() const override {
    return {{"fork", fork_main, Command::Section::management,
             "run a temporary copy of the cluster on another port"},
            {"snapshot", snapshot_main, Command::Section::management,
             "back up and restore the cluster and its volumes, using files or S3"},
            {kResumeCommand, resume_pods_main, Command::Section::hidden, "",
             Command::Invocation::helper_process}};
  }

  void add_flags(cmdutil::Flags& flags, Role role) override {
    if (role == Role::server) add_snapshot_flags(flags, settings_);
  }

  Result<void> check_flags() override { return check_snapshot_flags(settings_); }
  Result<void> check_files() const override { return check_snapshot_files(settings_.targets); }

  Task<Result<bool>> replace_database(Env env, const daemon::NodeOptions* server,
                                      const membership::Encryption* encryption,
                                      std::string damage) override {
    // The version before an upgrade may be able to read all of it.
    const auto undoes = [&](const auto& feature) { return feature->undoes_failed_start(*server); };
    const bool may_lose = settings_.auto_restore && std::ranges::none_of(server->features, undoes);
    return repair_database(env, own_snapshots(*server), encryption->encryptor(), std::move(damage),
                           may_lose ? AcceptedLoss::changes_since_snapshot : AcceptedLoss::nothing);
  }

  Task<std::optional<membership::LostState>> find_later_copy(Env env,
                                                             const daemon::NodeOptions* server,
                                                             const store::Store* store,
                                                             store::Revision revision) override {
    return find_later_snapshot(env, own_snapshots(*server), store, revision);
  }

  Result<void> add_routes(const ServerContext& server, apiserver::Options& api) override {
    if (settings_.auto_restore && server.registry.store().may_lag() &&
        !membership::is_only_member(server.options.data_dir))
      log::warn("backup", "--snapshot-auto-restore does not apply with several servers or etcd");
    api.admission_plugins.push_back(make_restore_announcer(server.registry.store()));
    ServerContext own = server;
    own.env.blocking = &thread_.emplace(1);
    SKIFF_TRY(snapshots_, ServerSnapshots::make(own, settings_));
    std::ranges::move(backup_routes(&server.registry, snapshots_.get()),
                      std::back_inserter(api.routes));
    return {};
  }

  Result<void> start_server(const ServerContext& server, TaskGroup& group) override {
    supervise(server.env, "snapshots", group, [this, server](TaskGroup& tasks) {
      snapshots_->start(tasks, server.registry);
      if (server.scope.node)
        tasks.spawn("paused pods", resume_abandoned_pods(server.env, server.options.data_dir));
    });
    return {};
  }

  void add_scrubbed_files(daemon::Scrubber& scrubber) override {
    scrubber.add(snapshots_->scrubbed_file());
  }

  void stop_server() override {
    snapshots_.reset();
    thread_.reset();
  }

  void add_status(api::Value& status) const override {
    if (!snapshots_) return;
    for (const std::string& failure : snapshots_->failures()) {
      status.member("snapshotTroubles").push_back(failure);
    }
    for (const std::string& note : snapshots_->notes()) status.member("notes").push_back(note);
  }

  std::string recovery_advice(const daemon::NodeOptions& server) const override {
    const std::string directory = settings_.directory_for(server.data_dir);
    const std::vector<std::string> snapshots = list_snapshots(directory);
    std::string advice;
    if (daemon::NodeRecord::read(server.data_dir).datastore == "sqlite" ||
        membership::is_only_member(server.data_dir)) {
      const bool elsewhere = !snapshots.empty() && !settings_.directory.empty();
      const std::string& passphrase = settings_.targets.passphrase_file;
      advice = fmt::format(
          "to keep what is readable of a damaged database, stop skiff, which leaves its pods "
          "running, and run: skiff snapshot salvage{} --data-dir {}{}; ",
          elsewhere ? " " + directory : "", server.data_dir,
          passphrase.empty() ? "" : " --passphrase-file " + passphrase);
    }
    if (snapshots.empty()) {
      return advice + "there is no snapshot in " + directory +
             ": restore a backup, or start a new cluster with another --data-dir";
    }
    advice += fmt::format(
        "to restore the newest snapshot, run: skiff snapshot restore {}/{} --data-dir {}",
        directory, snapshots.back(), server.data_dir);
    if (settings_.volumes) advice += " --keep-volumes";
    if (snapshots.back().ends_with(kEncryptedSuffix)) return advice;
    return advice + " (it does not contain the keys in " + server.data_dir + "/pki)";
  }

 private:
  RestoreRequest own_snapshots(const daemon::NodeOptions& server) const {
    RestoreRequest request;
    request.path = settings_.directory_for(server.data_dir);
    request.data_dir = server.data_dir;
    request.passphrase_file = settings_.targets.passphrase_file;
    return request;
  }

  SnapshotSettings settings_;
  std::optional<BlockingPool> thread_;  // for the snapshot directory, which may be a network mount
  std::unique_ptr<ServerSnapshots> snapshots_;
};

}  // namespace

std::unique_ptr<Feature> make_feature() { return std::make_unique<BackupFeature>(); }

}  // namespace skiff::backup
