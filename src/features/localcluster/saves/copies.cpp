#include "saves/copies.hpp"

#include <fcntl.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "nodes/host_files.hpp"
#include "nodes/node_config.hpp"
#include "saves/layout.hpp"
#include "skiff/features/backup/tree_archive.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/lock_file.hpp"

namespace skiff::localcluster {

Result<SavedCluster> stage_file(const std::string& path, const Staging& staging,
                                const std::string& directory, FileTrust trust) {
  const UniqueFd file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  if (!file) return errno_error(errno, "failed to open the file");
  SKIFF_CHECK(files::make_private_directory(staging.file(kStagedCluster)));
  const auto admit = [&, rootless = ::geteuid() != 0](sys::TreeEntry& entry) -> Result<bool> {
    if (entry.path == "layers" || entry.path == "checksums") {
      return bad_request(
          "the file is from skiff cache export; run skiff cache import, and then name one of its "
          "saves");
    }
    SKIFF_CHECK(check_portable(entry, directory));
    if (trust == FileTrust::untrusted && is_node_system_file(entry.path)) return false;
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

Result<SavedCluster> stage_named(const NamedSave& save, const Staging& staging) {
  SKIFF_TRY(SavedCluster saved, SavedCluster::read(save.state_directory()));
  SKIFF_CHECK(files::make_private_directory(staging.file(kStagedCluster)));
  SKIFF_CHECK(saved.share_into(staging.file(kStagedSave)));
  return saved;
}

Result<void> write_save_file(SavedCluster& saved, const std::string& path) {
  if (const auto volumes = volumes_outside(saved.state, saved.origin); !volumes.empty()) {
    return bad_request(
        "the file would lack the data of these claims, which is outside the cluster's directory, "
        "so their pods could not start: " +
        join(volumes, ", "));
  }
  if (struct stat status{}; ::stat(path.c_str(), &status) == 0 && !S_ISREG(status.st_mode)) {
    return bad_request(path + " is not a regular file");
  }
  SKIFF_TRY(const cmdutil::LockFile lock, cmdutil::LockFile::acquire(path));
  files::AtomicFile file(path);
  SKIFF_CHECK(file.open());
  backup::remove_tokens(saved.state);
  SKIFF_CHECK(saved.write());
  const auto portable = [](const sys::TreeEntry& entry) -> Result<sys::Transfer> {
    SKIFF_CHECK(check_portable(entry, ""));
    return sys::Transfer::copy;
  };
  SKIFF_CHECK(run_as_cluster_root(
      [&] { return backup::write_archive(saved.directory, portable, file.fd()); }));
  SKIFF_CHECK(file.sync());
  return file.commit();
}

Result<void> export_staged(SavedCluster saved, const std::string& path,
                           const runtime::ImageCache& cache) {
  report_lost_layers(saved, cache);
  if (saved.settings.image_cache) SKIFF_CHECK(copy_cached_layers(cache, saved.directory));
  CopiedSettings copy = portable_settings(saved.settings);
  withhold_unshared(saved.settings, copy.settings);
  saved.settings = copy.settings;
  SKIFF_CHECK(write_save_file(saved, path));
  report_omitted(stdout, copy.omitted);
  print_out(
      "Wrote {}, with the cluster's Secrets in the clear.\n"
      "Start it: skiff clone {}{} NAME\n",
      path, names_a_file(path) ? "" : "./", path);
  return {};
}

void report_omitted(std::FILE* out, const std::vector<std::string>& flags) {
  if (flags.empty()) return;
  print_to(out, "The copy does not have these flags of the original: {}.\n", join(flags, ", "));
}

void adopt_settings(LocalClusterSettings& settings) {
  settings.user = cmdutil::sudo_user() ? cmdutil::sudo_user()->uid : ::geteuid();
  if (cmdutil::user_home().starts_with('/')) settings.home = cmdutil::user_home();
  withhold_home(settings);
}

void move_state(SavedCluster& saved, const LocalCluster& target) {
  backup::remove_published_keys(saved.state);
  backup::remove_tokens(saved.state);
  const std::string directory = real_directory(target);
  relocate_objects(saved.state, std::exchange(saved.origin, directory), directory);
}

Result<void> restrict_to_baseline(SavedCluster& saved, std::FILE* out) {
  // The nodes enforce this, also for the pods that are created later.
  SKIFF_TRY(saved.settings.server_flags,
            merge_server_flags(saved.settings.server_flags, {"--node-pod-security=baseline"}));
  if (const std::vector<std::string> pods = privileged_pods(saved.state); !pods.empty()) {
    return Error{Code::forbidden,
                 "these pods exceed the baseline Pod Security level, and could reach the host: " +
                     join(pods, ", ") + "; pass --allow-host-paths if you trust the file"};
  }
  print_to(out,
           "Its nodes get new root file systems, and run only baseline pods; --allow-host-paths "
           "changes that.\n");
  return {};
}

Result<InstalledCluster> install_cluster(const Staging& staging, const LocalCluster& cluster,
                                         PodNames pods) {
  SKIFF_TRY(ClusterLock lock, ClusterLock::acquire(LocalCluster::at(staging.file(kStagedCluster))));
  SKIFF_CHECK(staging.install(kStagedCluster, real_directory(cluster)));
  lock.moved_to(cluster.directory());
  return InstalledCluster{std::move(lock), std::move(pods)};
}

Result<void> check_is_new(const LocalCluster& cluster) {
  if (!cluster.exists()) return check_directory_is_unused(cluster);
  return Error{Code::already_exists, "the cluster \"" + cluster.name() +
                                         "\" already exists; choose another name, or delete it"};
}

Result<InstalledCluster> install_copy(const SavedCluster& saved, const Staging& staging,
                                      const LocalCluster& target) {
  const std::string staged = staging.file(kStagedCluster);
  SKIFF_TRY(const RestoredFiles restored, RestoredFiles::stage(saved, target.file(kSaveDirectory),
                                                               std::nullopt, staging, staged));
  SKIFF_CHECK(restored.complete());
  SKIFF_TRY(PodNames pods, saved.restore_database(staged, target, 0));
  SKIFF_CHECK(LocalCluster::at(staged).save(saved.settings));
  SKIFF_TRY(const ClusterLock lock, ClusterLock::acquire(target));
  SKIFF_CHECK(check_is_new(target));
  SKIFF_TRY(InstalledCluster installed, install_cluster(staging, target, std::move(pods)));
  restored.record(target);
  return installed;
}

}  // namespace skiff::localcluster
