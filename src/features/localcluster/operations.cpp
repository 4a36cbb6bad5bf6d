#include "operations.hpp"

#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <filesystem>
#include <set>

#include "skiff/linux/system.hpp"
#include "skiff/localcluster/namespace_init.hpp"

namespace skiff::localcluster {

namespace fs = std::filesystem;

Result<void> signal_cluster(const cli::LocalCluster& cluster, int number) {
  const pid_t supervisor = cluster.supervisor();
  if (supervisor == 0) return cluster.require_running();
  std::set<pid_t> signaled;
  for (bool more = true; more;) {  // a process may have forked meanwhile
    more = false;
    const std::vector<pid_t> tree = cli::process_tree(supervisor);
    for (std::size_t i = 1; i < tree.size(); ++i) {
      if (!signaled.insert(tree[i]).second) continue;
      more = true;
      if (::kill(tree[i], number) != 0 && errno != ESRCH) {
        return errno_error(errno, "failed to signal process " + std::to_string(tree[i]));
      }
    }
  }
  return {};
}

Result<void> stop_supervisor(const cli::LocalCluster& cluster, int signal) {
  // The supervisor may be blocked on a message to the paused namespace init.
  if (cluster.paused()) SKIFF_CHECK(signal_cluster(cluster, SIGCONT));
  if (const pid_t supervisor = cluster.supervisor(); supervisor != 0) ::kill(supervisor, signal);
  constexpr int kTries = 12'000;
  constexpr useconds_t kPollInterval = 5'000;
  for (int i = 0; cluster.supervisor() != 0; ++i) {
    if (i == kTries)
      return Error{Code::timeout, "timed out waiting for the cluster's supervisor to exit"};
    ::usleep(kPollInterval);
  }
  return {};
}

Result<ClusterLock> ClusterLock::acquire(const cli::LocalCluster& cluster) {
  const std::string& directory = cluster.directory();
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
    while (::flock(fd.get(), LOCK_EX) != 0) {
      if (errno != EINTR) return errno_error(errno, "failed to lock " + directory);
    }
    struct stat locked {};
    struct stat named {};
    if (::fstat(fd.get(), &locked) == 0 && ::stat(directory.c_str(), &named) == 0 &&
        locked.st_ino == named.st_ino) {
      return ClusterLock(directory, std::move(fd));
    }
  }
  return errno_error(ENOENT, "failed to create " + directory);
}

ClusterLock::~ClusterLock() {
  if (!fd_ || ::rmdir(directory_.c_str()) != 0) return;
  // A directory with another name is one that the user has chosen.
  const fs::path clusters = fs::path(directory_).parent_path();
  if (!clusters.string().ends_with("/skiff/clusters")) return;
  ::rmdir(clusters.c_str());
  ::rmdir(clusters.parent_path().c_str());
}

Result<void> check_directory_is_unused(const cli::LocalCluster& cluster) {
  std::error_code ec;
  for (const auto& entry : fs::directory_iterator(cluster.directory(), ec)) {
    if (entry.path().filename() == cli::LocalCluster::kSettingsFile + std::string(".new"))
      continue;  // left by an interrupted save()
    return Error{Code::conflict, "failed to create the cluster \"" + cluster.name() + "\": " +
                                     cluster.directory() + " is not empty; choose another name"};
  }
  return {};
}

Result<void> remove_cluster(const cli::LocalCluster& cluster) {
  std::vector<std::string> paths;
  std::error_code ec;
  for (const auto& entry : fs::directory_iterator(cluster.directory(), ec)) {
    if (entry.path().filename() != cli::LocalCluster::kSettingsFile) paths.push_back(entry.path());
  }
  if (ec) return errno_error(ec.value(), "failed to read " + cluster.directory());
  for (const std::string& path : paths) SKIFF_CHECK(remove_cluster_files(path));
  return remove_cluster_files(cluster.file(cli::LocalCluster::kSettingsFile));
}

// Finds the node's process by its --node-name argument. Its parent is the node's init process.
Result<pid_t> find_machine(const cli::LocalCluster& cluster, const std::string& node) {
  const std::string wanted = std::string("--node-name") + '\0' + node + '\0';
  const pid_t supervisor = cluster.supervisor();
  if (supervisor == 0) return unavailable("the cluster \"" + cluster.name() + "\" is stopped");
  for (const pid_t pid : cli::process_tree(supervisor)) {
    std::string command_line;
    const std::string path = "/proc/" + std::to_string(pid) + "/cmdline";
    if (sys::real_system().read_file(path.c_str(), command_line) < 0) continue;
    const pid_t parent = cli::parent_process(pid);
    if (command_line.find(wanted) != std::string::npos && parent > 0) return parent;
  }
  return Error{Code::not_found, node + " is not running in the cluster \"" + cluster.name() + "\""};
}

Result<void> power_off(const cli::LocalCluster& cluster, const std::string& node) {
  SKIFF_TRY(const pid_t machine, find_machine(cluster, node));
  return ::kill(machine, SIGKILL) == 0 ? Result<void>()
                                       : errno_error(errno, "failed to stop " + node);
}

Result<void> check_port(const std::string& address, std::int64_t port) {
  sockaddr_in in{};
  in.sin_family = AF_INET;
  in.sin_port = htons(static_cast<std::uint16_t>(port));
  ::inet_pton(AF_INET, address.c_str(), &in.sin_addr);
  const UniqueFd fd(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  // Match the supervisor's socket options, so that lingering connections do not block the port.
  const int on = 1;
  ::setsockopt(fd.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (::bind(fd.get(), reinterpret_cast<sockaddr*>(&in), sizeof in) == 0 &&
      ::listen(fd.get(), 1) == 0) {
    return {};
  }
  const int error = errno;
  const std::string what = "failed to listen on " + address + ":" + std::to_string(port);
  if (error == EADDRINUSE) return Error{Code::conflict, what + ": the port is in use"};
  if (error == EACCES) return Error{Code::forbidden, what + ": only root can use this port"};
  return errno_error(error, what);
}

}  // namespace skiff::localcluster
