// Clusters that a feature runs on this machine, and that commands select by name. See
// Feature::cluster_manager(). All functions may block.
#pragma once

#include <memory>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "skiff/api/client/client.hpp"

namespace skiff::cmdutil {

class ManagedCluster {
 public:
  virtual ~ManagedCluster() = default;

  virtual std::string name() const = 0;
  // The data directory of its first server, which has an administrator's kubeconfig.
  virtual std::string data_dir() const = 0;
  virtual std::string log_file() const = 0;
  // The context that was last added for it to a kubeconfig of the user.
  virtual std::optional<std::string> added_context() const = 0;
  // Where this machine has the file that the cluster's flags name as `path`.
  virtual std::string host_path(std::string path) const = 0;

  virtual bool is_stopped() const = 0;
  // Fails with unavailable and a remedy if the cluster cannot answer requests.
  virtual Result<void> require_running() const = 0;
  // If root acts on another user's cluster, permanently switches this process to that user.
  virtual Result<void> become_owner() const = 0;

  // For `skiff image`.

  virtual Result<std::vector<std::string>> stopped_nodes() const = 0;
  // The IDs or digests of the images that pods restart with, also on stopped nodes.
  virtual std::set<std::string> images_of_pods() const = 0;
  // Removes from the cluster's registry the manifests without a tag, or all with `tagged_too`,
  // except those with the digests `kept`. Prints their number.
  virtual Task<Result<void>> prune_registry(Env env, std::vector<std::string> kept,
                                            bool tagged_too) const = 0;
};

using ManagedClusterPtr = std::shared_ptr<const ManagedCluster>;

// A managed cluster of root. Without sudo its files cannot be read, but its API can be used.
struct RootCluster {
  std::string name;
  std::string context;
  std::string server;
  // For commands that need its files or processes.
  Error needs_sudo() const;
};

// Finds managed clusters. This base class finds none.
class ClusterManager {
 public:
  virtual ~ClusterManager() = default;

  // Fails with bad_request if no cluster can have the name.
  virtual Result<void> check_name(const std::string& /*name*/) const { return {}; }
  // Fails with not_found if there is no such cluster.
  virtual Result<std::variant<ManagedClusterPtr, RootCluster>> find(const std::string& name) const;
  // The caller's clusters and, under sudo, those of the invoking user.
  virtual std::vector<ManagedClusterPtr> all() const { return {}; }
  // The cluster of the current context of `kubeconfig`; null if that is none of all().
  virtual ManagedClusterPtr current(const api::Value& /*kubeconfig*/) const { return nullptr; }
  // The clusters of root that `kubeconfig` refers to; none if the caller is root.
  virtual std::vector<RootCluster> of_root(const api::Value& /*kubeconfig*/) const { return {}; }
  // The names of a cluster's nodes, with the first server last; none if it is not a managed
  // cluster. This needs none of the cluster's files. `client` outlives the task.
  virtual Task<Result<std::vector<std::string>>> list_nodes(client::Client* client) const;
};

// commands::run_main() sets the manager, before any thread starts. `manager` must be static.
void set_cluster_manager(const ClusterManager& manager);
const ClusterManager& cluster_manager();

}  // namespace skiff::cmdutil
