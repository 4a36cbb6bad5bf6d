// Local clusters created by `skiff up`. Each has a name and a directory, which holds all of its
// state while it is stopped.
//
//   CLUSTERS/NAME/cluster.yaml   its settings (`LocalClusterSettings`)
//                 lock           held by its supervisor process
//                 log            output of the supervisor and the nodes
//                 ports          forwarded host ports, written by the supervisor
//                 node-1/ ...    the data directory of each node; node-1 is the server
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/base/result.hpp"

namespace skiff::app {

// A context that `skiff up` added to one of the user's kubeconfig files.
struct AddedContext {
  std::string kubeconfig;  // absolute path
  std::string name;
  std::string previous_context;     // restored by `skiff down`
  bool created_kubeconfig = false;  // the file did not exist before
};

struct LocalClusterSettings {
  std::int64_t nodes = 1;
  std::int64_t port = 6443;  // of the API, on this machine and in the cluster
  std::string address = "127.0.0.1";
  std::vector<std::string> server_flags;
  std::vector<AddedContext> contexts;  // one per file, the latest last
};

class LocalCluster {
 public:
  // bad_request when `name` cannot be a host's name (RFC 1123 label).
  static Result<LocalCluster> named(const std::string& name);
  // Opens the cluster in an existing directory. Used by its supervisor.
  static LocalCluster at(const std::string& directory);
  // Returns all existing local clusters, by name.
  static std::vector<LocalCluster> all();
  // The one that the current context of `kubeconfig` refers to, if there is exactly one.
  static std::optional<LocalCluster> current(const api::Value& kubeconfig);

  const std::string& name() const noexcept { return name_; }
  const std::string& directory() const noexcept { return directory_; }
  std::string file(const std::string& name) const { return directory_ + "/" + name; }
  std::string kubeconfig() const { return file("node-1/kubeconfig"); }
  // The contents of kubeconfig(); not_found before the server's first start.
  Result<api::Value> read_kubeconfig() const;
  // The preferred name of its kubeconfig entries: "skiff" for the cluster `default`.
  std::string context() const;

  bool exists() const;
  // not_found when there is no such cluster.
  Result<LocalClusterSettings> settings() const;
  Result<void> save(const LocalClusterSettings& settings) const;  // makes the directory

  // Returns the supervisor's pid, or 0 if none is running. Safe against pid reuse, because the
  // kernel releases the lock when the process exits.
  pid_t supervisor() const;
  // Takes the supervisor's lock until the process exits. Fails with conflict if it is held.
  Result<void> hold() const;

 private:
  LocalCluster(std::string name, std::string directory)
      : name_(std::move(name)), directory_(std::move(directory)) {}
  std::string name_;
  std::string directory_;
};

// Returns this user's clusters directory, which $SKIFF_CLUSTERS overrides.
std::string clusters_directory();

// Returns `pid` followed by its descendants, as host PIDs.
std::vector<pid_t> process_tree(pid_t pid);
// Whether the process is stopped (SIGSTOP).
bool is_stopped(pid_t pid);

// Kills a node and all its pods, simulating a power loss. Fails with not_found if it is not
// running.
Result<void> power_off(const LocalCluster& cluster, const std::string& node);

// The first TCP port of `address`, from `port` on, that nobody listens on; 0 when all are taken.
std::int64_t free_port(const std::string& address, std::int64_t port);

}  // namespace skiff::app
