#include "cluster/manager.hpp"

#include <algorithm>
#include <map>

#include "skiff/api/wellknown/forwarded_ports.hpp"
#include "skiff/features/localcluster/contexts.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/node/kubelet/pod_images.hpp"

namespace skiff::localcluster {
namespace {

class SelectedCluster final : public cmdutil::ManagedCluster {
 public:
  explicit SelectedCluster(LocalCluster cluster) : cluster_(std::move(cluster)) {}

  const LocalCluster& cluster() const { return cluster_; }

  std::string name() const override { return cluster_.name(); }
  std::string data_dir() const override { return cluster_.file(node_name(1)); }
  std::string log_file() const override { return cluster_.file("log"); }
  bool is_stopped() const override { return cluster_.supervisor() == 0; }
  Result<void> require_running() const override { return cluster_.require_running(); }
  Result<void> become_owner() const override { return cluster_.become_owner(); }
  std::set<std::string> images_of_pods() const override {
    return localcluster::images_of_pods(cluster_);
  }

  std::optional<std::string> added_context() const override {
    const auto settings = cluster_.settings();
    if (!settings || settings->contexts.empty()) return std::nullopt;
    return settings->contexts.back().name;
  }

  std::string host_path(std::string path) const override {
    const std::string root = kHostRoot;
    if (path.starts_with(root + "/")) path.erase(0, root.size());
    return path;
  }

  Result<std::vector<std::string>> stopped_nodes() const override {
    SKIFF_TRY(const LocalClusterSettings settings, cluster_.settings());
    return settings.stopped_nodes;
  }

  Task<Result<void>> prune_registry(Env env, std::vector<std::string> kept,
                                    bool tagged_too) const override {
    SKIFF_CO_TRY(const LocalClusterSettings settings, cluster_.settings());
    http::ClientRequest request;
    request.method = http::Method::post;
    request.url = fmt::format("http://127.0.0.1:{}/prune{}", settings.registry_port,
                              tagged_too ? "?all=true" : "");
    request.timeout = 10min;
    for (const std::string& digest : kept) request.body += digest + "\n";
    http::Client http(env, http::ClientOptions());
    SKIFF_CO_TRY(const auto response, co_await http.request(std::move(request)));
    if (response.status != 200)
      co_return unavailable("failed to prune the registry: " + response.body);
    if (response.body != "0") {
      print_err("manifests removed from the cluster's registry: {}\n", response.body);
    }
    co_return Result<void>();
  }

 private:
  LocalCluster cluster_;
};

class LocalClusterManager final : public cmdutil::ClusterManager {
 public:
  using Found = std::variant<cmdutil::ManagedClusterPtr, cmdutil::RootCluster>;

  Result<void> check_name(const std::string& name) const override {
    SKIFF_CHECK(LocalCluster::named(name));
    return {};
  }

  Result<Found> find(const std::string& name) const override {
    SKIFF_TRY(const LocalCluster cluster, LocalCluster::named(name));
    if (!cluster.exists()) {
      const Result<api::Value> config = cmdutil::user_kubeconfig();
      for (const cmdutil::RootCluster& other : root_clusters(config ? *config : api::Value())) {
        if (other.name == name) return Found(other);
      }
    }
    SKIFF_CHECK(cluster.settings());
    return Found(std::make_shared<SelectedCluster>(cluster));
  }

  std::vector<cmdutil::ManagedClusterPtr> all() const override {
    std::vector<cmdutil::ManagedClusterPtr> out;
    for (const LocalCluster& cluster : LocalCluster::all())
      out.push_back(std::make_shared<SelectedCluster>(cluster));
    return out;
  }

  cmdutil::ManagedClusterPtr current(const api::Value& kubeconfig) const override {
    const std::optional<LocalCluster> cluster = LocalCluster::current(kubeconfig);
    return cluster ? std::make_shared<SelectedCluster>(*cluster) : nullptr;
  }

  std::vector<cmdutil::RootCluster> of_root(const api::Value& kubeconfig) const override {
    return root_clusters(kubeconfig);
  }

  Task<Result<std::vector<std::string>>> list_nodes(client::Client* client) const override {
    client::ListOptions options;
    options.label_selector = wellknown::kLocalCluster;
    SKIFF_CO_TRY(const auto list, co_await client->list(client::resources::kNodes, options));
    std::vector<std::string> nodes;
    std::map<std::string, std::int64_t> numbers;
    for (const client::ObjectPtr& node : list.items) {
      const std::string& name = nodes.emplace_back(node->name());
      const api::Value& directory = node->root()["metadata"]["labels"][kNodeDirectoryLabel];
      numbers[name] = node_number(directory.as_string_or(name));
    }
    std::ranges::sort(nodes, std::greater(),
                      [&](const std::string& name) { return numbers[name]; });
    co_return nodes;
  }
};

}  // namespace

const cmdutil::ClusterManager& local_cluster_manager() {
  static const LocalClusterManager manager;
  return manager;
}

Result<LocalCluster> select_local(const cmdutil::ClusterSelector& selector) {
  SKIFF_TRY(const cmdutil::ClusterTarget target, selector.select_without_node());
  if (const auto* selected = dynamic_cast<const SelectedCluster*>(target.managed.get()))
    return selected->cluster();
  if (target.root_cluster) return target.root_cluster->needs_sudo();
  const std::vector<LocalCluster> all = LocalCluster::all();
  if (all.empty()) return Error{Code::not_found, "there is no cluster; skiff up creates one"};
  std::string message = "failed to choose a cluster: ";
  message += target.context.empty()
                 ? "there is no current context"
                 : "the context \"" + target.context + "\" is not a cluster of skiff up";
  message += "; name one of:";
  for (const LocalCluster& local : all) message += " " + local.name();
  return bad_request(message);
}

std::set<std::string> images_of_pods(const LocalCluster& cluster) {
  std::set<std::string> out;
  for (const std::string& name : files::list_or_empty(cluster.directory())) {
    if (node_number(name) > 0) out.merge(kubelet::images_of_pods(cluster.file(name + "/kubelet")));
  }
  return out;
}

}  // namespace skiff::localcluster
