// The feature of local clusters: `skiff up` and the commands that manage them.
#include "skiff/features/localcluster/feature.hpp"

#include "cluster/image_cache.hpp"
#include "cluster/manager.hpp"
#include "commands/commands.hpp"
#include "commands/dns_deployment.hpp"
#include "nodes/node_options.hpp"
#include "supervisor/supervisor.hpp"

namespace skiff::localcluster {
namespace {

class LocalClusterFeature final : public Feature {
 public:
  Maturity maturity() const override { return Maturity::stable; }

  std::vector<Command> commands() const override {
    return {
        {"up", up_main, Command::Section::local_clusters,
         "start a cluster in the background and point kubectl at it"},
        {"ls", ls_main, Command::Section::local_clusters, "list local clusters"},
        {"pause", pause_main, Command::Section::local_clusters, "suspend a local cluster"},
        {"resume", resume_main, Command::Section::local_clusters, "resume a paused local cluster"},
        {"stop", stop_main, Command::Section::local_clusters,
         "stop a local cluster and keep its data"},
        {"start", start_main, Command::Section::local_clusters, "start a stopped local cluster"},
        {"down", down_main, Command::Section::local_clusters, "delete a local cluster"},
        {"save", save_main, Command::Section::local_clusters,
         "save a local cluster with its volumes and images"},
        {"saves", saves_main, Command::Section::local_clusters,
         "list, keep, export or delete named saves"},
        {"reset", reset_main, Command::Section::local_clusters,
         "return a local cluster to its saved state"},
        {"clone", clone_main, Command::Section::local_clusters,
         "start a copy of a local cluster or of an exported file"},
        {"export", export_main, Command::Section::local_clusters,
         "write a local cluster to one file"},
        {"cache", cache_main, Command::Section::local_clusters,
         "show, prune or export the image cache of local clusters"},
        {kTrimCacheCommand, trim_cache_main},
        {kDnsPodCommand, dns_pod_main},
        {"tour", tour_main, Command::Section::local_clusters, "run a one-minute demonstration"},
        {"node", node_main, Command::Section::local_clusters,
         "stop or start one node of a local cluster, or open a shell on it"},
        {"connect", connect_main, Command::Section::local_clusters,
         "run a program that reaches a local cluster's Services by name"},
        {"skiff-entrypoint", entrypoint_main, Command::Section::hidden, "",
         Command::Invocation::executable_name},
        // The executable may have a name that selects another command.
        {"keep", supervisor_main, Command::Section::hidden, "",
         Command::Invocation::helper_process}};
  }

  const cmdutil::ClusterManager* cluster_manager() const override {
    return &local_cluster_manager();
  }
  void configure_server(server::ServerOptions& options) const override {
    set_server_options(options);
  }
  void configure_node(agent::WorkerOptions& options) const override { set_node_options(options); }
};

}  // namespace

std::unique_ptr<Feature> make_feature() { return std::make_unique<LocalClusterFeature>(); }

}  // namespace skiff::localcluster
