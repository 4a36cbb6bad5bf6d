#include "cluster/operations.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <filesystem>
#include <set>

#include "cluster/image_cache.hpp"
#include "cluster/named_save.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/program/cmdutil/lock_file.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::localcluster {

namespace fs = std::filesystem;

namespace {

// Stopping and deleting must also work on a full disk, so they go on without the marker.
void set_marker(const LocalCluster& cluster, const char* name) {
  const UniqueFd fd(::open(cluster.file(name).c_str(), O_CREAT | O_EXCL | O_CLOEXEC, 0600));
}

bool has_marker(const LocalCluster& cluster, const char* name) {
  return cmdutil::path_exists(cluster.file(name)) && cluster.settings();
}

}  // namespace

Result<void> signal_cluster(const LocalCluster& cluster, int number) {
  const pid_t supervisor = cluster.supervisor();
  if (supervisor == 0) return cluster.require_running();
  std::set<pid_t> signaled;
  for (bool more = true; more;) {  // a process may have forked meanwhile
    more = false;
    std::vector<pid_t> tree = cluster_processes(supervisor);
    // The cluster counts as paused as long as its first process is, also if this one is killed.
    if (number == SIGCONT) std::reverse(tree.begin() + 1, tree.end());
    for (std::size_t i = 1; i < tree.size(); ++i) {
      if (!signaled.insert(tree[i]).second) continue;
      more = true;
      if (::kill(tree[i], number) != 0 && errno != ESRCH) {
        return errno_error(errno, fmt::format("failed to signal process {}", tree[i]));
      }
    }
  }
  return {};
}

Result<void> stop_supervisor(const LocalCluster& cluster, int signal) {
  // The supervisor may be blocked on a message to the paused namespace init.
  if (cluster.paused()) SKIFF_CHECK(signal_cluster(cluster, SIGCONT));
  if (const pid_t supervisor = cluster.supervisor(); supervisor != 0) {
    set_marker(cluster, kStoppingMarker);
    ::kill(supervisor, signal);
  }
  const auto tries = (shutdown_timeout() + 15s) / 5ms;
  constexpr useconds_t kPollInterval = 5'000;
  for (int i = 0; cluster.supervisor() != 0; ++i) {
    if (i == tries)
      return Error{Code::timeout, "timed out waiting for the cluster's supervisor to exit"};
    ::usleep(kPollInterval);
  }
  if (has_marker(cluster, kStoppingMarker)) ::unlink(cluster.file(kStoppingMarker).c_str());
  return {};
}

Result<ClusterLock> ClusterLock::acquire(const LocalCluster& cluster) {
  const auto& directory = cluster.directory();
  constexpr int kTries = 1000;  // each time, another command has removed a directory
  for (int i = 0; i < kTries; ++i) {
    fs::path partial;
    for (const fs::path& part : fs::path(directory)) {
      partial /= part;
      if (::mkdir(partial.c_str(), 0700) != 0 && errno != EEXIST && errno != ENOENT) {
        return errno_error(errno, "failed to create " + partial.string());
      }
    }
    UniqueFd fd(::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (!fd && errno == ENOENT) continue;
    if (!fd) return errno_error(errno, "failed to open " + directory);
    SKIFF_TRY(const bool locked, cmdutil::lock_if_named(fd.get(), directory));
    if (locked) return ClusterLock(directory, std::move(fd));
  }
  return errno_error(ENOENT, "failed to create " + directory);
}

Result<ClusterLock> ClusterLock::acquire_intact(const LocalCluster& cluster) {
  SKIFF_TRY(ClusterLock lock, acquire(cluster));
  if (has_marker(cluster, kDeletingMarker)) {
    return Error{
        Code::conflict,
        fmt::format("the cluster \"{0}\" is partly deleted; run skiff down {0}", cluster.name())};
  }
  if (has_marker(cluster, kStoppingMarker)) SKIFF_CHECK(stop_supervisor(cluster, SIGTERM));
  return lock;
}

ClusterLock::~ClusterLock() {
  if (fd_ && ::rmdir(directory_.c_str()) == 0) remove_empty_parents(directory_);
}

void remove_empty_parents(const std::string& entry) {
  // A directory with another name is one that the user has chosen.
  const fs::path clusters = fs::path(entry).parent_path();
  if (!clusters.string().ends_with("/skiff/clusters")) return;
  ::rmdir(clusters.c_str());
  ::rmdir(clusters.parent_path().c_str());
}

Result<void> check_directory_is_unused(const LocalCluster& cluster) {
  std::error_code ec;
  for (const auto& entry : fs::directory_iterator(cluster.directory(), ec)) {
    if (entry.path().filename() == LocalCluster::kSettingsFile + std::string(".new"))
      continue;  // left by an interrupted save()
    return Error{Code::conflict, "failed to create the cluster \"" + cluster.name() + "\": " +
                                     cluster.directory() + " is not empty; choose another name"};
  }
  return {};
}

Result<void> remove_cluster(const LocalCluster& cluster) {
  std::vector<std::string> paths;
  std::error_code ec;
  for (const auto& entry : fs::directory_iterator(cluster.directory(), ec)) {
    const fs::path name = entry.path().filename();
    if (name != LocalCluster::kSettingsFile && name != kDeletingMarker)
      paths.push_back(entry.path());
  }
  if (ec) return errno_error(ec.value(), "failed to read " + cluster.directory());
  set_marker(cluster, kDeletingMarker);
  SKIFF_CHECK(release_named_saves(cluster));
  paths.push_back(cluster.file(kDeletingMarker));
  for (const std::string& path : paths) SKIFF_CHECK(remove_cluster_files(path));
  SKIFF_CHECK(remove_cluster_files(cluster.file(LocalCluster::kSettingsFile)));
  release_image_cache(cluster);
  return {};
}

// Finds the node's process by its --node-name argument. Its parent is the node's init process.
Result<pid_t> find_machine(const LocalCluster& cluster, const std::string& node) {
  SKIFF_TRY(const LocalClusterSettings settings, cluster.settings());
  const std::string name = settings.name_of_node(settings.number_of_node(node));
  const std::string wanted = std::string("--node-name") + '\0' + name + '\0';
  const pid_t supervisor = cluster.supervisor();
  if (supervisor == 0) return unavailable("the cluster \"" + cluster.name() + "\" is stopped");
  for (const pid_t pid : process_tree(supervisor)) {
    const std::string command_line = files::read_or_empty(fmt::format("/proc/{}/cmdline", pid));
    const pid_t parent = parent_process(pid);
    if (command_line.find(wanted) != std::string::npos && parent > 0) return parent;
  }
  return Error{Code::not_found, node + " is not running in the cluster \"" + cluster.name() + "\""};
}

Result<void> power_off(const LocalCluster& cluster, const std::string& node) {
  SKIFF_TRY(const pid_t machine, find_machine(cluster, node));
  return ::kill(machine, SIGKILL) == 0 ? Result<void>()
                                       : errno_error(errno, "failed to stop " + node);
}

}  // namespace skiff::localcluster
