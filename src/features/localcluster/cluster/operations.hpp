// Operations that change a local cluster. All functions block.
#pragma once

#include <string>

#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::localcluster {

// Files in a cluster's directory that exist while a command stops or deletes it.
inline constexpr const char* kStoppingMarker = "stopping";
inline constexpr const char* kDeletingMarker = "deleting";

// Makes the commands that create, change or delete one cluster run one after another. It is a lock
// on the cluster's directory, which it creates if necessary, and removes again if it is empty.
class ClusterLock {
 public:
  // Blocks until no other process holds the lock.
  static Result<ClusterLock> acquire(const LocalCluster& cluster);
  // The same, for a command that needs the cluster whole. Completes a stop that a killed command
  // has begun, and fails with conflict if the cluster is partly deleted.
  static Result<ClusterLock> acquire_intact(const LocalCluster& cluster);
  ClusterLock(ClusterLock&&) = default;
  ~ClusterLock();

  // A process that inherits it holds the lock too.
  int fd() const noexcept { return fd_.get(); }
  // Call it after renaming the directory, which stays locked.
  void moved_to(std::string directory) { directory_ = std::move(directory); }

 private:
  ClusterLock(std::string directory, UniqueFd fd)
      : directory_(std::move(directory)), fd_(std::move(fd)) {}
  std::string directory_;
  UniqueFd fd_;
};

// Sends a signal to every process of the cluster except its supervisor.
Result<void> signal_cluster(const LocalCluster& cluster, int number);

// How long nodes get to shut down. In the container image, pods have their whole grace periods.
inline Duration shutdown_timeout() { return in_container_image() ? 7200s : 45s; }

// Sends `signal` to the supervisor, if it runs, and waits until it has exited. SIGTERM shuts the
// nodes down, and SIGINT kills them.
Result<void> stop_supervisor(const LocalCluster& cluster, int signal);

// Fails with conflict if the directory of a new cluster has files, which would be deleted with it.
Result<void> check_directory_is_unused(const LocalCluster& cluster);

// Removes the files of a cluster that is not running, and last its settings, so that a removal that
// fails can be repeated. Requires the ClusterLock.
Result<void> remove_cluster(const LocalCluster& cluster);

// The PID of a node's init process (machine.hpp). Fails with not_found if the node is not running.
Result<pid_t> find_machine(const LocalCluster& cluster, const std::string& node);

// Kills a node and all its pods, simulating a power loss. Fails with not_found if it is not
// running.
Result<void> power_off(const LocalCluster& cluster, const std::string& node);

// Removes the default clusters directory, which had `entry`, and its parent if they are empty.
void remove_empty_parents(const std::string& entry);

}  // namespace skiff::localcluster
