// The interface through which everything that is not Kubernetes itself is added to the program
// (docs/decisions/0060-features.md). A feature overrides the hooks that it needs, and includes the
// headers of the types that those use. This header only declares them.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "skiff/lib/base/env.hpp"

namespace skiff {

// clang-format off
namespace agent { struct WorkerOptions; }
namespace api { class Value; }
namespace apiserver { struct Options; }
namespace cmdutil { class ClusterManager; class CommandLine; class Flags; struct StatusWarning; }
namespace controllers { struct ControllerDescriptor; }
namespace membership { class Encryption; struct Identity; }
namespace daemon { class Scrubber; struct NodeOptions; }
namespace registry { class AdmissionPlugin; class Registry; struct Extensions; }
namespace scheduler { struct Options; }
namespace server { struct ServerOptions; }
// clang-format on

// An instance holds the values of its flags, so each NodeOptions has instances of its own. All
// hooks run on the main thread, feature by feature in the order of registration, and may block
// unless they say otherwise. An error is one line for the user, and ends the start.
// Controllers, scheduler plugins and add_node_controllers() run on other strands
// (docs/decisions/0001-strands.md), so they may share only immutable data with the feature.
class Feature {
 public:
  // The flags, output and files of an experimental feature may change in any release. Help marks
  // its commands and flags. docs/ARCHITECTURE.md gives the reason for each of skiff's own.
  enum class Maturity : std::uint8_t { stable, experimental };

  struct Command {
    // The headings of `skiff --help`, in order.
    enum class Section : std::uint8_t {
      local_clusters,
      nodes,
      management,
      troubleshooting,
      development,
      hidden,  // neither listed nor suggested
    };
    enum class Invocation : std::uint8_t {
      subcommand,       // skiff NAME ARGS...
      executable_name,  // NAME ARGS..., through a link to the program
      helper_process,   // skiff NAME, started by skiff itself; its standard streams are unfiltered
    };

    std::string name;
    Result<int> (*run)(cmdutil::CommandLine& line);  // see cmdutil::run_command()
    Section section = Section::hidden;
    std::string summary = {};
    Invocation invocation = Invocation::subcommand;
  };

  // What --disable can turn off. See NodeOptions::disabled().
  struct Component {
    std::string name = {};  // "": none
    std::string alias = {};
    // Agents accept the name too, inherit the setting when they join, and imply it by --kubeconfig.
    bool on_every_node = false;
  };

  enum class Role : std::uint8_t { server, agent };

  // What a server runs besides the API server.
  struct ServerScope {
    bool node = true;         // it reserves its node name, and runs the node components
    bool addons = true;       // it creates and deletes add-ons, to match its own flags and files
    bool controllers = true;  // false: only those that upstream runs inside kube-apiserver
    // False: it calls no node, pod, webhook or aggregated API server, and marks none as failed.
    bool reaches_cluster = true;
    // The state is meant to last, and only this server's database has it, unless other Raft members
    // do; see membership::is_only_member().
    bool only_copy = true;
  };

  // The parts of a server. They are valid until stop_server() has returned.
  struct ServerContext {
    Env env;
    const daemon::NodeOptions& options;
    const membership::Identity& identity;
    const membership::Encryption& encryption;
    registry::Registry& registry;
    ServerScope scope;
  };

  using NodePredicate = bool (*)(const api::Value& node);
  using Controllers = std::vector<controllers::ControllerDescriptor>;
  using AdmissionPlugins = std::vector<std::shared_ptr<registry::AdmissionPlugin>>;

  virtual ~Feature() = default;

  virtual Maturity maturity() const { return Maturity::experimental; }

  // The command line.

  virtual std::vector<Command> commands() const { return {}; }
  // Returns a static object that finds the clusters which the feature runs on this machine, so that
  // all commands can select them; null: it runs none. At most one feature may return one.
  virtual const cmdutil::ClusterManager* cluster_manager() const { return nullptr; }
  virtual Component component() const { return {}; }
  // Adds flags of `skiff server` or `skiff agent`, after choosing their heading with group(). They
  // can also be set in the configuration file and the environment.
  virtual void add_flags(cmdutil::Flags& /*flags*/, Role /*role*/) {}
  // Checks combinations of their values. Not called for options that were built without parsing.
  virtual Result<void> check_flags() { return {}; }

  // A server's startup, in this order.

  // Sets options of the server that have no flag. The flags have been read, but no file has.
  virtual void configure_server(server::ServerOptions& /*options*/) const {}
  // Checks the files that the flags name. The data directory has not been changed yet.
  virtual Result<void> check_files() const { return {}; }
  // Turns parts of the server off, never on. A command that runs a special server does so with a
  // feature that it appends to that server's options.
  virtual void narrow_scope(ServerScope& /*scope*/) const {}
  // Adds plugins that a KubeSchedulerConfiguration can enable. `skiff why` calls this too.
  virtual void add_scheduler_plugins(scheduler::Options& /*scheduler*/) const {}
  // Adds controllers that run on the leader. They are created again for each term and after each
  // failure. `options` and the feature outlive them. The data directory has not been changed yet.
  virtual Result<void> add_controllers(const daemon::NodeOptions& /*options*/,
                                       Controllers& /*controllers*/) const {
    return {};
  }
  // Called if the database of a single server or of the only Raft member is lost, or has damage
  // that a start cannot repair. Returns whether the feature has put another in its place, which it
  // reports with daemon::report_repair().
  virtual Task<Result<bool>> replace_database(Env /*env*/, const daemon::NodeOptions* /*options*/,
                                              const membership::Encryption* /*encryption*/,
                                              std::string /*damage*/) {
    co_return false;
  }
  // Whether the feature undoes a recent change, such as an upgrade, if this start fails. The server
  // then exits, unless a repair loses nothing, and does not go on without its database.
  virtual bool undoes_failed_start(const daemon::NodeOptions& /*options*/) const { return false; }
  // Adds roles, such as those of the controllers' accounts. Do so even if the feature is disabled
  // here, because other servers and nodes may run it.
  virtual void extend_registry(registry::Extensions& /*registry*/) const {}
  // The registry is running. The plugins run after the built-in ones, and before policies, webhooks
  // and ResourceQuota.
  virtual void add_admission_plugins(const ServerContext& /*server*/,
                                     AdmissionPlugins& /*plugins*/) {}
  // Adds routes, health checks and access rules. What the API server is given must live until
  // stop_server().
  virtual Result<void> add_routes(const ServerContext& /*server*/, apiserver::Options& /*api*/) {
    return {};
  }
  // Starts, through supervise(), tasks that run on every server. The API is being served.
  virtual Result<void> start_server(const ServerContext& /*server*/, TaskGroup& /*group*/) {
    return {};
  }
  // Adds the feature's files in the data directory to those that are checked and repaired. Their
  // functions are not called after stop_server(), so they cannot be `checked_at_stop`.
  virtual void add_scrubbed_files(daemon::Scrubber& /*scrubber*/) {}
  // Destroys what add_routes() and start_server() have created. Their tasks and all requests have
  // ended. Also called if the start fails after add_routes().
  virtual void stop_server() {}

  // Servers and agents.

  // Selects the Nodes for which this feature stands in (wellknown/virtual_node.hpp); null: none.
  // Called once, when the feature is registered.
  virtual NodePredicate virtual_nodes() const { return nullptr; }
  // Sets options of the node components that have no flag. The flags have been read, but neither
  // the KubeletConfiguration nor the registries file has.
  virtual void configure_node(agent::WorkerOptions& /*options*/) const {}
  // Adds controllers that run on every node, with the node's credentials. Their `account` is
  // unused, and their Context has no EventRecorder.
  virtual void add_node_controllers(const daemon::NodeOptions& /*options*/,
                                    Controllers& /*controllers*/) const {}
  // The process has completed its startup.
  virtual void on_ready(const daemon::NodeOptions& /*options*/) const {}
  // Then starts, through supervise(), tasks that run on every server and agent. `options` outlives
  // them.
  virtual void start_after_ready(Env /*env*/, const daemon::NodeOptions& /*options*/,
                                 TaskGroup& /*group*/) {}

  // Reports.

  // Adds what `skiff status` says of this node until it restarts. Called once, on the node's
  // strand.
  virtual void add_node_problems(const daemon::NodeOptions& /*options*/,
                                 std::vector<cmdutil::StatusWarning>& /*problems*/) const {}
  // Adds members to a server's /skiff/v1/status. Must not block.
  virtual void add_status(api::Value& /*status*/) const {}
  // How to recover a server whose state is lost or corrupt, or "".
  virtual std::string recovery_advice(const daemon::NodeOptions& /*options*/) const { return {}; }
};

using FeatureFactory = std::unique_ptr<Feature> (*)();
using Features = std::vector<std::shared_ptr<Feature>>;

// Sets the features of this program. commands::run_main() calls it, before any thread starts.
void register_features(std::span<const FeatureFactory> factories);
// Returns a new instance of each registered feature.
Features make_features();

}  // namespace skiff
