// skiff save, reset, clone and export.
#include <fcntl.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <csignal>
#include <set>

#include "cluster/image_cache.hpp"
#include "cluster/manager.hpp"
#include "commands/commands.hpp"
#include "commands/up_arguments.hpp"
#include "nodes/host_files.hpp"
#include "nodes/node_config.hpp"
#include "nodes/node_readiness.hpp"
#include "saves/copy_settings.hpp"
#include "saves/layout.hpp"
#include "saves/saved_cluster.hpp"
#include "saves/saved_objects.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/api/views/discovery.hpp"
#include "skiff/features/backup/tree_archive.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/lock_file.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/cmdutil/quoting.hpp"
#include "skiff/program/cmdutil/user_kubeconfig.hpp"
#include "skiff/storage/store/history_fork.hpp"

namespace skiff::localcluster {
namespace {

// The entry of a Staging that becomes a cluster's directory, and its save.
constexpr const char* kStagedCluster = "cluster";
constexpr const char* kStagedSave = "cluster/saved";

struct PodProgress {
  std::size_t ready = 0;
  std::vector<std::string> waiting;
  std::vector<std::string> failed;
};

std::string unready_cause(api::corev1::PodStatus status) {
  for (const auto list : {status.init_container_statuses(), status.container_statuses()}) {
    for (const auto container : list) {
      const auto waiting = container.state().waiting();
      if (waiting.is_set()) return std::string(trim(waiting.reason() + " " + waiting.message()));
    }
  }
  const auto ready = api::find_condition(status, "Ready");
  return ready.status() == "True" ? "not in its Service yet" : ready.message();
}

Task<Result<PodProgress>> read_progress(client::HttpClient* client, const PodNames* wanted) {
  SKIFF_CO_TRY(const client::List pods, co_await client->list(client::resources::kPods, {}));
  SKIFF_CO_TRY(const client::List slices,
               co_await client->list(client::resources::kEndpointSlices, {}));
  std::set<std::string> unpublished;  // UIDs
  for (const client::ObjectPtr& slice : slices.items) {
    for (const auto endpoint : api::discoveryv1::EndpointSlice(slice->root()).endpoints()) {
      const auto conditions = endpoint.conditions();
      if (conditions.has_ready() && !conditions.ready())
        unpublished.insert(endpoint.target_ref().uid());
    }
  }
  PodProgress out;
  for (const client::ObjectPtr& object : pods.items) {
    const api::corev1::Pod pod(object->root());
    if (!wanted->contains(pod.uid()) || pod.deleting() || pod.status().phase() == "Succeeded")
      continue;
    if (pod.status().phase() == "Failed") {
      out.failed.push_back(wanted->at(pod.uid()));
    } else if (api::is_ready(pod) && !unpublished.contains(pod.uid())) {
      ++out.ready;
    } else {
      out.waiting.push_back(fmt::format("{} ({})", wanted->at(pod.uid()),
                                        cmdutil::one_line(unready_cause(pod.status()))));
    }
  }
  co_return out;
}

// Waits for the pods of a cluster that was started from a save.
// Returns once each of `pods` is ready and in the EndpointSlices of its Services, or has ended or
// was deleted. Prints the result. Fails with timeout, naming the others.
Task<Result<void>> wait_for_pods(Env env, LocalCluster cluster, PodNames pods, Duration timeout) {
  constexpr Duration kPollInterval = 50ms;
  const TimePoint start = env.clock->now();
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_admin_client(env, cluster.file("node-1")));
  for (;; co_await env.clock->sleep_for(kPollInterval)) {
    const Result<PodProgress> progress = co_await read_progress(client.get(), &pods);
    const Duration waited = env.clock->now() - start;
    if (progress && progress->waiting.empty()) {
      print_out("{} pod{} ready, after another {:.2f} s.\n", progress->ready,
                progress->ready == 1 ? " is" : "s are",
                std::chrono::duration<double>(waited).count());
      if (progress->failed.empty()) co_return Result<void>();
      print_out("These pods do not restart, and have failed: {}\n", join(progress->failed, ", "));
      co_return Result<void>();
    }
    // Requests fail for a moment if another command resets the cluster.
    if (waited < timeout && cluster.exists()) continue;
    if (!progress) co_return progress.error();
    co_return Error{Code::timeout, "the cluster is running, but these pods are not ready: " +
                                       join(progress->waiting, ", ") + "; run skiff status " +
                                       cluster.name()};
  }
}

struct SaveArguments {
  std::vector<std::string> names;
  std::string kubeconfig;
  Duration wait{};  // for the pods
  Duration least_node_wait{};
  bool current = false;
  bool allow_host_paths = false;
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

void report_omitted(const CopiedSettings& copy) {
  if (copy.omitted.empty()) return;
  print_out("The copy does not have these flags of the original: {}.\n", join(copy.omitted, ", "));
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
    return SavedCluster::capture(cluster, staging, staging.file(kStagedSave));
  }
  SKIFF_TRY(SavedCluster saved, SavedCluster::read(cluster.file(kSaveDirectory)));
  print_out("Copying \"{}\" as it was saved at {}.\n", cluster.name(), format_time(saved.time));
  SKIFF_CHECK(saved.share_into(staging.file(kStagedSave)));
  SKIFF_TRY(const LocalClusterSettings current, cluster.settings());
  saved.settings = settings_after_reset(current, saved.settings);
  return saved;
}

// The same for an exported file. `directory` is that of the new cluster.
Result<SavedCluster> stage_file(const std::string& path, const Staging& staging,
                                const std::string& directory, const SaveArguments& a) {
  const UniqueFd file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  if (!file) return errno_error(errno, "failed to open the file");
  SKIFF_CHECK(files::make_private_directory(staging.file(kStagedCluster)));
  const auto admit = [&, rootless = ::geteuid() != 0](sys::TreeEntry& entry) -> Result<bool> {
    SKIFF_CHECK(check_portable(entry, directory));
    if (!a.allow_host_paths && is_node_system_file(entry.path)) return false;
    const bool is_whiteout = S_ISCHR(entry.mode) && entry.device == makedev(0, 0);
    if ((S_ISCHR(entry.mode) || S_ISBLK(entry.mode)) && !is_whiteout) {
      print_err("warning: skipping the device {}\n", entry.path);
      return false;
    }
    if (!adapt_xattrs(entry, rootless)) {
      print_err("warning: skipping privileged attributes of {}\n", entry.path);
    }
    return true;
  };
  const std::string saved = staging.file(kStagedSave);
  SKIFF_CHECK(run_as_cluster_root(
      [&] { return backup::extract_archive(file.get(), saved, admit, layer_part); }));
  return SavedCluster::read(saved);
}

// A cluster whose directory is in place, and which no other command can change before it starts.
struct InstalledCluster {
  std::optional<ClusterLock> lock;
  PodNames pods;  // to wait for, without the lock
};

// Requires the lock of the directory that is replaced.
Result<InstalledCluster> install_cluster(const Staging& staging, const LocalCluster& cluster,
                                         PodNames pods) {
  SKIFF_TRY(ClusterLock lock, ClusterLock::acquire(LocalCluster::at(staging.file(kStagedCluster))));
  SKIFF_CHECK(staging.install(kStagedCluster, real_directory(cluster)));
  lock.moved_to(cluster.directory());
  return InstalledCluster{std::move(lock), std::move(pods)};
}

// Returns the exit code.
Result<int> start_installed(const LocalCluster& cluster, InstalledCluster installed,
                            UpArguments requested, const SaveArguments& a) {
  requested.name = cluster.name();
  requested.create = false;
  requested.wait = std::max(a.wait, a.least_node_wait);
  SKIFF_CHECK(bring_up(requested, &*installed.lock));
  installed.lock.reset();
  if (installed.pods.empty() || a.wait == Duration::zero()) return 0;
  return cmdutil::run_task(
      [&](Env env) { return wait_for_pods(env, cluster, installed.pods, a.wait); });
}

Result<int> save_cluster(const SaveArguments& a) {
  const RealClock clock;
  const TimePoint start = clock.now();
  SKIFF_TRY(const LocalCluster cluster, existing_cluster(a.names[0]));
  SKIFF_TRY(const ClusterLock lock, ClusterLock::acquire_intact(cluster));
  const bool replaces = has_save(cluster);
  SKIFF_TRY(const Staging staging, Staging::create(cluster));
  SKIFF_TRY(const SavedCluster saved,
            SavedCluster::capture(cluster, staging, staging.file(kSaveDirectory)));
  SKIFF_CHECK(saved.write());
  SKIFF_CHECK(staging.install(kSaveDirectory, cluster.file(kSaveDirectory)));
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

// Replaces the cluster's directory, which is stopped only once the large files are copied.
Result<InstalledCluster> replace_with_save(const LocalCluster& cluster, const Staging& staging) {
  SKIFF_TRY(const ClusterLock lock, ClusterLock::acquire_intact(cluster));
  SKIFF_TRY(const LocalClusterSettings current, cluster.settings());
  SKIFF_TRY(SavedCluster saved, SavedCluster::read(cluster.file(kSaveDirectory)));
  SKIFF_CHECK(check_nothing_is_mounted(cluster));
  const std::string staged = staging.file(kStagedCluster);
  SKIFF_CHECK(saved.restore_files(staged));
  SKIFF_CHECK(saved.share_into(staging.file(kStagedSave)));
  SKIFF_CHECK(LocalCluster::at(staged).save(settings_after_reset(current, saved.settings)));
  SKIFF_CHECK(stop_supervisor(cluster, SIGINT));  // its data is discarded
  const auto replace = [&]() -> Result<InstalledCluster> {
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
  return replaced;
}

Result<int> reset_cluster(const SaveArguments& a) {
  SKIFF_TRY(const LocalCluster cluster, existing_cluster(a.names[0]));
  const auto& name = cluster.name();
  if (!has_save(cluster)) {
    return Error{Code::not_found,
                 "the cluster \"" + name + "\" has no saved state; run skiff save " + name};
  }
  if (!a.yes) {
    SKIFF_CHECK(cmdutil::confirm_deletion("all changes to the cluster \"" + name +
                                          "\" since it was saved, including those in its volumes"));
  }
  SKIFF_TRY(const Staging staging, Staging::create(cluster));  // the old files go last
  SKIFF_TRY(InstalledCluster installed, replace_with_save(cluster, staging));
  SKIFF_TRY(const LocalClusterSettings settings, cluster.settings());
  UpArguments requested;
  if (!settings.contexts.empty()) requested.kubeconfig = settings.contexts.back().kubeconfig;
  return start_installed(cluster, std::move(installed), requested, a);
}

Result<void> check_is_new(const LocalCluster& cluster) {
  if (!cluster.exists()) return check_directory_is_unused(cluster);
  return Error{Code::already_exists, "the cluster \"" + cluster.name() +
                                         "\" already exists; choose another name, or delete it"};
}

// Makes `saved` the state of the new cluster `target`.
Result<void> adapt_to_clone(SavedCluster& saved, const LocalCluster& target, bool from_file,
                            const SaveArguments& a) {
  CopiedSettings copy =
      from_file ? portable_settings(saved.settings) : settings_for_clone(saved.settings);
  if (!a.allow_host_paths) omit_volume_folders(copy);
  saved.settings = copy.settings;
  if (from_file) {
    saved.settings.user = cmdutil::sudo_user() ? cmdutil::sudo_user()->uid : ::geteuid();
    if (cmdutil::user_home().starts_with('/')) saved.settings.home = cmdutil::user_home();
    withhold_home(saved.settings);
  }
  SKIFF_CHECK(check_server_flags(saved.settings.server_flags));
  backup::remove_published_keys(saved.state);
  backup::remove_tokens(saved.state);
  const std::string directory = real_directory(target);
  relocate_objects(saved.state, std::exchange(saved.origin, directory), directory);
  const std::vector<std::string> folders =
      host_folders_in_use(saved.state, saved.settings, directory);
  if (!folders.empty() && !a.allow_host_paths) {
    return Error{Code::forbidden,
                 "the copy would write to these folders of the host, which are not "
                 "copied: " +
                     join(folders, ", ") + "; pass --allow-host-paths to allow that"};
  }
  report_omitted(copy);
  // An operator can start other pods at any time.
  if (!a.allow_host_paths) report_protected(protect_host_folders(saved.settings));
  if (from_file && !a.allow_host_paths) {
    // The nodes enforce this, also for the pods that are created later.
    saved.settings.server_flags.emplace_back("--node-pod-security=baseline");
    SKIFF_TRY(saved.settings.server_flags, merge_server_flags(saved.settings.server_flags, {}));
    if (const std::vector<std::string> pods = privileged_pods(saved.state); !pods.empty()) {
      return Error{Code::forbidden,
                   "these pods exceed the baseline Pod Security level, and could reach the host: " +
                       join(pods, ", ") + "; pass --allow-host-paths if you trust the file"};
    }
    print_out(
        "Its nodes get new root file systems, and run only baseline pods; --allow-host-paths "
        "changes that.\n");
  }
  return saved.write();
}

Result<InstalledCluster> create_clone(const std::optional<LocalCluster>& source,
                                      const LocalCluster& target, const SaveArguments& a) {
  SKIFF_CHECK(check_is_new(target));
  SKIFF_TRY(const Staging staging, Staging::create(target));
  Result<SavedCluster> saved = source ? stage_copy_of(*source, staging, a)
                                      : stage_file(a.names[0], staging, real_directory(target), a);
  if (!saved) return annotate(saved.error(), a.names[0]);
  if (source && saved->settings.image_cache &&
      image_cache_of(*source).root() != image_cache_of(target).root()) {
    SKIFF_CHECK(copy_cached_layers(image_cache_of(*source), saved->directory));
    saved->settings.image_cache = false;
  }
  SKIFF_CHECK(adapt_to_clone(*saved, target, !source, a));
  const std::string staged = staging.file(kStagedCluster);
  SKIFF_CHECK(saved->restore_files(staged));
  SKIFF_TRY(PodNames pods, saved->restore_database(staged, target, 0));
  SKIFF_CHECK(LocalCluster::at(staged).save(saved->settings));
  SKIFF_TRY(const ClusterLock lock, ClusterLock::acquire(target));
  SKIFF_CHECK(check_is_new(target));
  return install_cluster(staging, target, std::move(pods));
}

Result<int> clone_cluster(const SaveArguments& a) {
  std::optional<LocalCluster> source;
  if (a.names[0].find_first_of("./") == std::string::npos) {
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
  const std::string& path = a.names[1];
  if (struct stat status{}; ::stat(path.c_str(), &status) == 0 && !S_ISREG(status.st_mode)) {
    return bad_request(path + " is not a regular file");
  }
  SKIFF_TRY(const cmdutil::LockFile lock, cmdutil::LockFile::acquire(path));
  files::AtomicFile file(path);
  SKIFF_CHECK(file.open());
  SKIFF_TRY(const Staging staging, Staging::create(cluster));
  SKIFF_TRY(SavedCluster saved, stage_copy_of(cluster, staging, a));
  if (const auto volumes = volumes_outside(saved.state, saved.origin); !volumes.empty()) {
    return bad_request(
        "the file would lack the data of these claims, which is outside the cluster's directory, "
        "so "
        "their pods could not start: " +
        join(volumes, ", "));
  }
  if (saved.settings.image_cache) {
    SKIFF_CHECK(copy_cached_layers(image_cache_of(cluster), saved.directory));
  }
  CopiedSettings copy = portable_settings(saved.settings);
  withhold_unshared(saved.settings, copy.settings);
  saved.settings = copy.settings;
  backup::remove_tokens(saved.state);
  SKIFF_CHECK(saved.write());
  const auto portable = [](const sys::TreeEntry& entry) -> Result<sys::Transfer> {
    SKIFF_CHECK(check_portable(entry, ""));
    return sys::Transfer::copy;
  };
  SKIFF_CHECK(run_as_cluster_root(
      [&] { return backup::write_archive(saved.directory, portable, file.fd()); }));
  SKIFF_CHECK(file.sync());
  SKIFF_CHECK(file.commit());
  report_omitted(copy);
  const bool looks_like_name = path.find_first_of("./") == std::string::npos;
  print_out(
      "Wrote {}, with the cluster's Secrets in the clear.\n"
      "Start it: skiff clone {}{} NAME\n",
      path, looks_like_name ? "./" : "", path);
  return 0;
}

}  // namespace

Result<int> save_main(cmdutil::CommandLine& line) {
  SaveArguments a;
  const char* usage =
      "usage: skiff save [NAME]      save the local cluster NAME with its volumes and images\n\n"
      "A cluster has one saved state, which this replaces. It is suspended while it is copied.\n";
  SKIFF_TRY(a.names, parse_name_or_only_cluster(line, usage));
  return save_cluster(a);
}

Result<int> reset_main(cmdutil::CommandLine& line) {
  SaveArguments a;
  SKIFF_CHECK(add_pod_wait_flag(line, a));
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
