// skiff save, reset, clone and export.
#include <csignal>

#include "cluster/image_cache.hpp"
#include "cluster/manager.hpp"
#include "commands/commands.hpp"
#include "commands/up_arguments.hpp"
#include "nodes/node_config.hpp"
#include "nodes/node_readiness.hpp"
#include "saves/copies.hpp"
#include "saves/copy_settings.hpp"
#include "saves/saved_cluster.hpp"
#include "saves/saved_objects.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/cmdutil/user_kubeconfig.hpp"
#include "skiff/storage/store/history_fork.hpp"

namespace skiff::localcluster {
namespace {

struct SaveArguments {
  std::vector<std::string> names;
  std::string kubeconfig;
  std::string save;  // the name of one; "": the cluster's own
  Duration wait{};   // for the pods
  Duration least_node_wait{};
  bool current = false;
  bool allow_host_paths = false;
  bool keep = false;
  bool yes = false;
};

Result<void> add_pod_wait_flag(cmdutil::Flags& flags, SaveArguments& a) {
  SKIFF_TRY(a.least_node_wait, default_wait());
  a.wait = 2 * a.least_node_wait;
  flags.add("wait", &a.wait, "DURATION",
            "how long to wait for the nodes, and then for the pods that were ready; 0 does not "
            "wait for pods (default {})",
            parse_wait);
  return {};
}

// Not the current context's: both commands discard data, and any other may have changed that.
Result<std::vector<std::string>> parse_name_or_only_cluster(cmdutil::CommandLine& line,
                                                            const std::string& usage) {
  SKIFF_TRY(auto names,
            line.parse(usage + "NAME can be omitted if there is only one cluster.\n", {0, 1}));
  const std::vector<LocalCluster> all = LocalCluster::all();
  if (names.empty() && all.size() != 1) return line.usage_error();
  if (names.empty()) names.push_back(all.front().name());
  return names;
}

void add_current_flag(cmdutil::Flags& flags, SaveArguments& a) {
  flags.add("current", &a.current, "", "copy the cluster as it is now, even if it has a save");
}

Result<LocalCluster> existing_cluster(const std::string& name) {
  cmdutil::ClusterSelector selector;
  SKIFF_CHECK(selector.set_name(name));
  SKIFF_TRY(const LocalCluster cluster, select_local(selector));
  SKIFF_CHECK(cluster.become_owner());
  return cluster;
}

void report_protected(const std::vector<std::string>& folders) {
  if (folders.empty()) return;
  print_out("These folders are read-only in the copy, without --allow-host-paths: {}.\n",
            join(folders, ", "));
}

// Puts the state that a copy of `cluster` starts from into kStagedSave.
Result<SavedCluster> stage_copy_of(const LocalCluster& cluster, const Staging& staging,
                                   const SaveArguments& a) {
  SKIFF_CHECK(files::make_private_directory(staging.file(kStagedCluster)));
  SKIFF_TRY(const ClusterLock lock, ClusterLock::acquire_intact(cluster));
  if (a.current || !has_save(cluster)) {
    print_out("Copying \"{}\" as it is now.\n", cluster.name());
    return SavedCluster::capture(cluster, staging, staging.file(kStagedSave), std::nullopt);
  }
  SKIFF_TRY(SavedCluster saved, SavedCluster::read(cluster.file(kSaveDirectory)));
  print_out("Copying \"{}\" as it was saved at {}.\n", cluster.name(), format_time(saved.time));
  SKIFF_CHECK(saved.share_into(staging.file(kStagedSave)));
  SKIFF_TRY(const LocalClusterSettings current, cluster.settings());
  saved.settings = settings_after_reset(current, saved.settings);
  return saved;
}

// Returns the exit code.
Result<int> start_installed(const LocalCluster& cluster, InstalledCluster installed,
                            UpArguments requested, const SaveArguments& a) {
  requested.name = cluster.name();
  requested.create = false;
  requested.wait = std::max(a.wait, a.least_node_wait);
  SKIFF_CHECK(bring_up(requested, &*installed.lock));
  installed.lock.reset();
  return wait_for_saved_pods(cluster, installed.pods, a.wait, stdout);
}

// A kept save of no cluster is replaced only by another kept one, so that none is lost by default.
Result<SaveOwnership> ownership_after_saving(const NamedSave& save, const LocalCluster& cluster,
                                             bool keep) {
  if (!save.exists()) return SaveOwnership{cluster.name(), keep};
  SKIFF_TRY(const SaveOwnership old, save.ownership());
  if (old.cluster == cluster.name() || (old.cluster.empty() && keep))
    return SaveOwnership{cluster.name(), keep || old.kept};
  return Error{
      Code::already_exists,
      fmt::format("another cluster has made the save \"{0}\"; choose another name, or run skiff "
                  "saves rm {0}",
                  save.name())};
}

Result<int> save_under_name(const SaveArguments& a) {
  const RealClock clock;
  const TimePoint start = clock.now();
  SKIFF_TRY(const LocalCluster cluster, existing_cluster(a.names[0]));
  SKIFF_TRY(const NamedSave save, NamedSave::named(a.save, cluster));
  SKIFF_TRY(const ClusterLock lock, ClusterLock::acquire_intact(cluster));
  SKIFF_TRY(const ClusterLock save_lock, save.lock());
  const bool replaces = save.exists();
  SKIFF_TRY(const SaveOwnership ownership, ownership_after_saving(save, cluster, a.keep));
  SKIFF_TRY(const Staging staging, Staging::create(cluster));
  SKIFF_CHECK(files::make_private_directory(staging.file(kStagedCluster)));
  SKIFF_TRY(
      const SavedCluster saved,
      SavedCluster::capture(cluster, staging, staging.file(kStagedSave), save.state_directory()));
  SKIFF_CHECK(saved.write());
  SKIFF_CHECK(save.install(staging, kStagedCluster, ownership));
  keep_pair_record(staging, cluster);
  print_out(
      "Cluster \"{0}\" is saved as \"{1}\"{2}, after {3:.2f} s. The save {4} the cluster.\n"
      "Return to it: skiff reset {0} --to {1}    Start from it: skiff up NAME --from {1}\n",
      cluster.name(), save.name(), replaces ? " in place of the earlier save" : "",
      std::chrono::duration<double>(clock.now() - start).count(),
      ownership.kept ? "outlives" : "is deleted with");
  return 0;
}

Result<int> save_cluster(const SaveArguments& a) {
  const RealClock clock;
  const TimePoint start = clock.now();
  SKIFF_TRY(const LocalCluster cluster, existing_cluster(a.names[0]));
  SKIFF_TRY(const ClusterLock lock, ClusterLock::acquire_intact(cluster));
  const bool replaces = has_save(cluster);
  SKIFF_TRY(const Staging staging, Staging::create(cluster));
  SKIFF_TRY(const SavedCluster saved,
            SavedCluster::capture(cluster, staging, staging.file(kSaveDirectory),
                                  cluster.file(kSaveDirectory)));
  SKIFF_CHECK(saved.write());
  SKIFF_CHECK(staging.install(kSaveDirectory, cluster.file(kSaveDirectory)));
  keep_pair_record(staging, cluster);
  const char* name = cluster.name().c_str();
  print_out(
      "Cluster \"{}\" is saved{}, after {:.2f} s.\n"
      "Return to it: skiff reset {}    Copy it: skiff clone {} NAME\n",
      name, replaces ? " in place of its earlier save" : "",
      std::chrono::duration<double>(clock.now() - start).count(), name, name);
  return 0;
}

Result<void> check_nothing_is_mounted(const LocalCluster& cluster) {
  SKIFF_TRY(const std::string table, files::read("/proc/self/mountinfo", 64U << 20U));
  const std::string prefix = real_directory(cluster) + "/";
  for (const sys::MountEntry& mount : sys::parse_mountinfo(table)) {
    if (!(mount.mount_point + "/").starts_with(prefix)) continue;
    return Error{Code::conflict, mount.mount_point + " is a mount point; unmount it first"};
  }
  return {};
}

// Only a cluster's own saves have settings and keys that fit it.
Result<ClusterLock> lock_own_save(const NamedSave& save, const LocalCluster& cluster) {
  SKIFF_TRY(ClusterLock lock, save.lock_existing());
  SKIFF_TRY(const SaveOwnership ownership, save.ownership());
  if (ownership.cluster == cluster.name()) return lock;
  return bad_request(fmt::format(
      "another cluster has made the save \"{0}\"; start a new one with skiff up NAME --from {0}",
      save.name()));
}

// Replaces the cluster's directory, which is stopped only once the large files are copied.
Result<InstalledCluster> replace_with_save(const LocalCluster& cluster, const Staging& staging,
                                           const std::string& name) {
  SKIFF_TRY(const ClusterLock lock, ClusterLock::acquire_intact(cluster));
  SKIFF_TRY(const LocalClusterSettings current, cluster.settings());
  std::string source = cluster.file(kSaveDirectory);
  std::optional<ClusterLock> save_lock;
  if (!name.empty()) {
    SKIFF_TRY(const NamedSave save, NamedSave::named(name, cluster));
    SKIFF_TRY(ClusterLock held, lock_own_save(save, cluster));
    save_lock.emplace(std::move(held));
    source = save.state_directory();
  }
  SKIFF_TRY(const SavedCluster saved, SavedCluster::read(source));
  report_lost_layers(saved, image_cache_of(cluster));
  SKIFF_CHECK(check_nothing_is_mounted(cluster));
  const std::string staged = staging.file(kStagedCluster);
  SKIFF_TRY(const RestoredFiles restored,
            RestoredFiles::stage(saved, source, cluster, staging, staged));
  SKIFF_CHECK(LocalCluster::at(staged).save(settings_after_reset(current, saved.settings)));
  SKIFF_CHECK(stop_supervisor(cluster, SIGINT));  // its data is discarded
  const auto replace = [&]() -> Result<InstalledCluster> {
    SKIFF_CHECK(restored.complete());
    SKIFF_TRY(const auto last_revision, carry_over(cluster, staged));
    const store::Revision revision = last_revision.value_or(
        store::revision_after_fork(saved.state.revision, RealClock().wall()));
    SKIFF_TRY(PodNames pods, saved.restore_database(staged, cluster, revision));
    return install_cluster(staging, cluster, std::move(pods));
  };
  Result<InstalledCluster> replaced = replace();
  if (!replaced) {
    return Error{replaced.error().code, replaced.error().message +
                                            "; the cluster is stopped, and skiff " + "start " +
                                            cluster.name() + " starts it with its data"};
  }
  print_out("Discarded all changes to \"{}\" since {}.\n", cluster.name(), format_time(saved.time));
  restored.record(cluster);
  return replaced;
}

Result<int> reset_cluster(const SaveArguments& a) {
  SKIFF_TRY(const LocalCluster cluster, existing_cluster(a.names[0]));
  const auto& name = cluster.name();
  if (a.save.empty() && !has_save(cluster)) {
    return Error{Code::not_found, "the cluster \"" + name +
                                      "\" has no saved state; run skiff save " + name +
                                      ", or name a save with --to"};
  }
  if (!a.yes) {
    SKIFF_CHECK(cmdutil::confirm_deletion("all changes to the cluster \"" + name +
                                          "\" since it was saved, including those in its volumes"));
  }
  SKIFF_TRY(const Staging staging, Staging::create(cluster));
  SKIFF_TRY(InstalledCluster installed, replace_with_save(cluster, staging, a.save));
  SKIFF_TRY(const LocalClusterSettings settings, cluster.settings());
  UpArguments requested;
  if (!settings.contexts.empty()) requested.kubeconfig = settings.contexts.back().kubeconfig;
  return start_installed(cluster, std::move(installed), requested, a);
}

// Makes `saved` the state of the new cluster `target`.
Result<void> adapt_to_clone(SavedCluster& saved, const LocalCluster& target, bool from_file,
                            const SaveArguments& a) {
  CopiedSettings copy =
      from_file ? portable_settings(saved.settings) : settings_for_clone(saved.settings);
  if (!a.allow_host_paths) omit_volume_folders(copy);
  saved.settings = copy.settings;
  if (from_file) adopt_settings(saved.settings);
  SKIFF_CHECK(check_server_flags(saved.settings.server_flags));
  move_state(saved, target);
  const std::vector<std::string> folders =
      host_folders_in_use(saved.state, saved.settings, saved.origin);
  if (!folders.empty() && !a.allow_host_paths) {
    return Error{Code::forbidden,
                 "the copy would write to these folders of the host, which are not "
                 "copied: " +
                     join(folders, ", ") + "; pass --allow-host-paths to allow that"};
  }
  report_omitted(stdout, copy.omitted);
  // An operator can start other pods at any time.
  if (!a.allow_host_paths) report_protected(protect_host_folders(saved.settings));
  if (from_file && !a.allow_host_paths) SKIFF_CHECK(restrict_to_baseline(saved, stdout));
  return saved.write();
}

Result<InstalledCluster> create_clone(const std::optional<LocalCluster>& source,
                                      const LocalCluster& target, const SaveArguments& a) {
  SKIFF_CHECK(check_is_new(target));
  SKIFF_TRY(const Staging staging, Staging::create(target));
  const FileTrust trust = a.allow_host_paths ? FileTrust::trusted : FileTrust::untrusted;
  Result<SavedCluster> saved = source
                                   ? stage_copy_of(*source, staging, a)
                                   : stage_file(a.names[0], staging, real_directory(target), trust);
  if (!saved) return annotate(saved.error(), a.names[0]);
  if (source) report_lost_layers(*saved, image_cache_of(*source));
  if (source && saved->settings.image_cache &&
      image_cache_of(*source).root() != image_cache_of(target).root()) {
    SKIFF_CHECK(copy_cached_layers(image_cache_of(*source), saved->directory));
    saved->settings.image_cache = false;
  }
  SKIFF_CHECK(adapt_to_clone(*saved, target, !source, a));
  return install_copy(*saved, staging, target);
}

Result<int> clone_cluster(const SaveArguments& a) {
  std::optional<LocalCluster> source;
  if (!names_a_file(a.names[0])) {
    SKIFF_TRY(source, existing_cluster(a.names[0]));
  } else if (a.current) {
    return bad_request("--current needs a cluster, not a file");
  }
  SKIFF_TRY(const LocalCluster target, LocalCluster::named(a.names[1]));
  SKIFF_TRY(InstalledCluster installed, create_clone(source, target, a));
  UpArguments requested;
  requested.is_new_copy = true;
  if (!a.kubeconfig.empty()) requested.kubeconfig = cmdutil::normal_path(a.kubeconfig);
  return start_installed(target, std::move(installed), requested, a);
}

Result<int> export_cluster(const SaveArguments& a) {
  SKIFF_TRY(const LocalCluster cluster, existing_cluster(a.names[0]));
  SKIFF_TRY(const Staging staging, Staging::create(cluster));
  SKIFF_TRY(SavedCluster saved, stage_copy_of(cluster, staging, a));
  SKIFF_CHECK(export_staged(std::move(saved), a.names[1], image_cache_of(cluster)));
  return 0;
}

}  // namespace

Result<int> save_main(cmdutil::CommandLine& line) {
  SaveArguments a;
  const char* usage =
      "usage: skiff save [NAME]      save the local cluster NAME with its volumes and images\n\n"
      "Without --as, this replaces the cluster's own saved state. The cluster is suspended while "
      "it "
      "is copied.\n";
  line.add("as", &a.save, "SAVE", "name of the save, for skiff up --from and skiff reset --to");
  line.add("keep", &a.keep, "", "let the save outlive the cluster; needs --as");
  SKIFF_TRY(a.names, parse_name_or_only_cluster(line, usage));
  if (a.keep && a.save.empty()) return bad_request("--keep needs a name: add --as SAVE");
  return a.save.empty() ? save_cluster(a) : save_under_name(a);
}

Result<int> reset_main(cmdutil::CommandLine& line) {
  SaveArguments a;
  SKIFF_CHECK(add_pod_wait_flag(line, a));
  line.add("to", &a.save, "SAVE", "return to this save of skiff save --as");
  line.add("yes", &a.yes, "", "do not ask for confirmation on a terminal", 'y');
  const char* usage =
      "usage: skiff reset [NAME]      discard all changes since skiff save or skiff clone, and "
      "start\n\n";
  SKIFF_TRY(a.names, parse_name_or_only_cluster(line, usage));
  return reset_cluster(a);
}

Result<int> clone_main(cmdutil::CommandLine& line) {
  SaveArguments a;
  add_current_flag(line, a);
  line.add("allow-host-paths", &a.allow_host_paths, "",
           "let the copy write to the original's folders of the host, and let the pods of a file "
           "be privileged");
  line.add("kubeconfig", &a.kubeconfig, "FILE",
           "kubeconfig file to add the context to (default: $KUBECONFIG, then ~/.kube/config)");
  SKIFF_CHECK(add_pod_wait_flag(line, a));
  const char* usage =
      "usage: skiff clone FROM NAME      start the new local cluster NAME as a copy of FROM\n\n"
      "FROM is a local cluster, whose saved state is used if it has one, or a file of skiff "
      "export.\nThe path of a file must contain a dot or a slash.\n";
  SKIFF_TRY(a.names, line.parse(usage, {2}));
  return clone_cluster(a);
}

Result<int> export_main(cmdutil::CommandLine& line) {
  SaveArguments a;
  add_current_flag(line, a);
  const char* usage =
      "usage: skiff export NAME FILE      write a local cluster to a file for skiff clone\n\n"
      "The cluster's saved state is used if it has one. The file holds Secrets in the clear.\n";
  SKIFF_TRY(a.names, line.parse(usage, {2}));
  return export_cluster(a);
}

}  // namespace skiff::localcluster
