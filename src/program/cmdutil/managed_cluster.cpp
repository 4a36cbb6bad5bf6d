#include "skiff/program/cmdutil/managed_cluster.hpp"

namespace skiff::cmdutil {
namespace {

const ClusterManager*& registered_manager() {
  static const ClusterManager none;
  static const ClusterManager* manager = &none;
  return manager;
}

}  // namespace

Error RootCluster::needs_sudo() const {
  return {Code::forbidden, "the cluster \"" + name + "\" of context \"" + context +
                               "\" belongs to root; run this command with sudo"};
}

Result<std::variant<ManagedClusterPtr, RootCluster>> ClusterManager::find(
    const std::string& name) const {
  return Error{Code::not_found, fmt::format("there is no cluster \"{}\"", name)};
}

Task<Result<std::vector<std::string>>> ClusterManager::list_nodes(
    client::Client* /*client*/) const {
  co_return std::vector<std::string>();
}

void set_cluster_manager(const ClusterManager& manager) { registered_manager() = &manager; }

const ClusterManager& cluster_manager() { return *registered_manager(); }

}  // namespace skiff::cmdutil
