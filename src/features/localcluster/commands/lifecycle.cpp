// skiff ls, pause, resume, stop, start, down: commands for existing local clusters.
#include <fmt/format.h>
#include <sys/stat.h>

#include <csignal>
#include <cstdio>
#include <filesystem>
#include <set>

#include "cluster/manager.hpp"
#include "cluster/named_save.hpp"
#include "cluster/operations.hpp"
#include "cluster/staging.hpp"
#include "commands/commands.hpp"
#include "commands/up_arguments.hpp"
#include "nodes/node_readiness.hpp"
#include "skiff/api/record.hpp"
#include "skiff/api/views/clientcmd.hpp"
#include "skiff/features/localcluster/contexts.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/cluster_selector.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::localcluster {
namespace {

using api::Value;

struct ListedPort {
  std::string name, address;

  void json_fields(api::JsonFields& f) {
    f("name", name);
    f("address", address);
  }
};

struct ListedCluster {
  std::string name;
  std::string directory;  // "" if it belongs to root
  std::string status;
  std::int64_t nodes = 0;  // 0 if its settings cannot be read
  std::optional<std::string> server, registry, context, kubeconfig, log;
  std::vector<ListedPort> ports;

  void json_fields(api::JsonFields& f) {
    f("name", name);
    f.omit_empty("directory", directory);
    f("status", status);
    f.omit_empty("nodes", nodes);
    f("server", server);
    f("registry", registry);
    f("context", context);
    f("kubeconfig", kubeconfig);
    f("log", log);
    if (nodes != 0) f("ports", ports);
  }
};

ListedCluster describe_cluster(const LocalCluster& cluster) {
  ListedCluster out{cluster.name(), cluster.directory(), "invalid"};
  const auto s = cluster.settings();
  if (!s) return out;
  out.status = cluster.supervisor() == 0 ? "stopped" : cluster.paused() ? "paused" : "running";
  out.nodes = s->nodes;
  out.kubeconfig = cluster.kubeconfig();
  out.log = cluster.file("log");
  out.server = fmt::format("https://127.0.0.1:{}", s->port);
  out.registry = fmt::format("localhost:{}", s->registry_port);
  if (!s->contexts.empty()) out.context = s->contexts.back().name;
  for (const auto& port : cluster.forwarded_addresses())
    out.ports.push_back({port.name, port.address});
  return out;
}

std::vector<ListedCluster> describe_clusters() {
  std::vector<ListedCluster> out;
  for (const LocalCluster& cluster : LocalCluster::all()) out.push_back(describe_cluster(cluster));
  const auto config = cmdutil::user_kubeconfig();
  for (const cmdutil::RootCluster& c : root_clusters(config ? *config : Value())) {
    out.push_back({.name = c.name, .status = "unknown", .server = c.server, .context = c.context});
  }
  return out;
}

void print_clusters(const std::vector<ListedCluster>& clusters) {
  static constexpr const char* kRow = "{:<16} {:<8} {:<5} {:<24} {:<15} {:<20} {}\n";
  print_out(kRow, "NAME", "STATUS", "NODES", "SERVER", "REGISTRY", "CONTEXT", "PORTS");
  for (const ListedCluster& c : clusters) {
    std::string ports = c.directory.empty() ? "(belongs to root; see sudo skiff ls)" : "";
    for (const ListedPort& port : c.ports)
      ports += fmt::format("{}{}={}", ports.empty() ? "" : ", ", port.address, port.name);
    print_out(kRow, c.name, c.status, c.nodes != 0 ? fmt::to_string(c.nodes) : "-",
              c.server.value_or("-"), c.registry.value_or("-"), c.context.value_or("-"),
              ports.empty() ? "-" : ports);
  }
}

// Waits for a `skiff save`, which needs the processes to stay as they are.
Result<void> signal_locked(const LocalCluster& cluster, int number) {
  SKIFF_TRY(const ClusterLock lock, ClusterLock::acquire_intact(cluster));
  return signal_cluster(cluster, number);
}

Result<void> stop(const LocalCluster& cluster) {
  SKIFF_TRY(const ClusterLock lock, ClusterLock::acquire(cluster));
  return stop_supervisor(cluster, SIGTERM);
}

bool has_context_in(const LocalCluster& cluster, const std::string& kubeconfig) {
  const auto is_same_file = [&](const std::string& file) {
    std::error_code ec;
    return std::filesystem::equivalent(file, kubeconfig, ec);
  };
  const auto settings = cluster.settings();
  return is_same_file(cluster.kubeconfig()) ||
         (settings &&
          std::ranges::any_of(settings->contexts, is_same_file, &AddedContext::kubeconfig));
}

// Whether this runs under sudo, and the cluster belongs to the invoking user instead of root.
bool belongs_to_sudo_user(const LocalCluster& cluster) {
  if (!cmdutil::sudo_user()) return false;
  struct stat status {};
  if (::stat(cluster.directory().c_str(), &status) == 0 && status.st_uid != 0) return true;
  return !cluster.directory().starts_with(clusters_directory());
}

// Such a cluster is deleted only by its name.
bool belongs_to_other_user(const LocalCluster& cluster) {
  struct stat status {};
  return belongs_to_sudo_user(cluster) || ::stat(cluster.directory().c_str(), &status) != 0 ||
         status.st_uid != ::geteuid();
}

// The cluster that `skiff down` means without a name. The current context says nothing about that:
// any other command may have changed it.
Result<LocalCluster> only_candidate(const std::string& kubeconfig) {
  std::vector<LocalCluster> found = LocalCluster::all();
  std::erase_if(found, [&](const LocalCluster& c) {
    return belongs_to_other_user(c) || (!kubeconfig.empty() && !has_context_in(c, kubeconfig));
  });
  const auto current = select_local({.kubeconfig = kubeconfig});
  // Either there is none, or the user may mean a cluster of root.
  if (!current && (found.empty() || current.error().code == Code::forbidden))
    return current.error();
  if (found.size() == 1 && (found[0].name() == "default" || !kubeconfig.empty())) return found[0];
  if (found.empty()) found.push_back(*current);
  std::string message = "failed to choose a cluster to delete; name one of:";
  for (const LocalCluster& one : found) message += " " + one.name();
  return bad_request(message);
}

enum class LifecycleAction : std::uint8_t { start, change, remove };

struct Selection {
  std::vector<LocalCluster> clusters;
  bool yes = false;
};

// Parses the arguments and checks every name, so that a mistyped command changes nothing.
Result<Selection> parse_clusters(cmdutil::CommandLine& line, const char* usage,
                                 LifecycleAction action) {
  cmdutil::ClusterSelector selector;
  Selection out;
  const bool removes = action == LifecycleAction::remove;
  bool all = false;
  if (action != LifecycleAction::start) line.add("all", &all, "", "act on all local clusters", 'a');
  selector.add_local_flags(line);
  if (removes) line.add("yes", &out.yes, "", "do not ask for confirmation on a terminal", 'y');
  std::optional<std::string> name_in_file;
  if (removes) {
    line.add("file", &name_in_file, "FILE", "cluster file of skiff up that has the NAME",
             name_in_cluster_file, 'f');
  }
  const char* without_name = removes ? "NAME can be omitted if the only cluster is \"default\"."
                                     : "NAME defaults to the cluster of kubectl's current context.";
  const std::size_t most = action == LifecycleAction::start ? 1 : cmdutil::CommandLine::kUnlimited;
  SKIFF_TRY(auto names, line.parse(fmt::format("{}\n\n{}\n", usage, without_name), {0, most}));
  for (const cmdutil::Flags::Setting& flag : line.settings()) {
    if (flag.value_name.empty()) continue;
    if (flag.value.empty()) return bad_request("--" + flag.name + ": expected " + flag.value_name);
    if (all) return bad_request("--all cannot be combined with --" + flag.name);
  }
  if (name_in_file && !names.empty())
    return bad_request("--file cannot be combined with cluster names");
  if (name_in_file) names.push_back(*name_in_file);
  if (all && !names.empty()) return bad_request("--all cannot be combined with cluster names");
  if (all) {
    out.clusters = LocalCluster::all();
    if (removes) std::erase_if(out.clusters, belongs_to_other_user);
    return out;
  }
  if (names.empty() && !selector.cluster.empty())
    names.push_back(std::exchange(selector.cluster, ""));
  if (names.empty()) {
    const bool unnamed = removes && selector.context.empty();
    SKIFF_TRY(LocalCluster cluster,
              unnamed ? only_candidate(selector.kubeconfig) : select_local(selector));
    out.clusters.push_back(std::move(cluster));
  }
  const std::string kubeconfig = std::exchange(selector.kubeconfig, "");
  for (const std::string& name : std::set(names.begin(), names.end())) {
    cmdutil::ClusterSelector one = selector;
    SKIFF_CHECK(one.set_name(name));
    SKIFF_TRY(LocalCluster cluster, select_local(one));
    if (!kubeconfig.empty() && !has_context_in(cluster, kubeconfig)) {
      return bad_request("the cluster \"" + name + "\" has no context in " + kubeconfig);
    }
    out.clusters.push_back(std::move(cluster));
  }
  return out;
}

std::string name_and_directory(const LocalCluster& cluster) {
  return fmt::format("the cluster \"{}\" in {}", cluster.name(), cluster.directory());
}

Result<void> check_may_delete(const LocalCluster& cluster) {
  if (!belongs_to_sudo_user(cluster)) return {};
  return Error{Code::forbidden, name_and_directory(cluster) +
                                    " does not belong to root; run this command without sudo"};
}

Result<void> confirm_down(const Selection& selection) {
  std::vector<std::string> targets;
  for (const LocalCluster& cluster : selection.clusters) {
    SKIFF_CHECK(check_may_delete(cluster));
    const std::string target = name_and_directory(cluster);
    targets.push_back(has_save(cluster) ? target + " and its saved state" : target);
    for (const std::string& save : dependent_saves(cluster))
      targets.push_back(fmt::format("its save \"{}\"", save));
  }
  if (targets.empty() || selection.yes) return {};
  return cmdutil::confirm_deletion(join(targets, " and ") + ", with all volumes");
}

Result<int> run_on_clusters(cmdutil::CommandLine& line, const char* usage, const char* done,
                            Result<void> (*change)(const LocalCluster& cluster),
                            LifecycleAction action = LifecycleAction::change) {
  SKIFF_TRY(const Selection selection, parse_clusters(line, usage, action));
  if (action == LifecycleAction::remove) SKIFF_CHECK(confirm_down(selection));
  int code = 0;
  for (const LocalCluster& cluster : selection.clusters) {
    const Result<void> changed = change(cluster);
    if (changed) print_out("Cluster \"{}\" {}.\n", cluster.name(), done);
    if (!changed) code = line.report(changed.error());
  }
  return code;
}

}  // namespace

Result<void> delete_cluster(const LocalCluster& cluster) {
  SKIFF_CHECK(check_may_delete(cluster));
  SKIFF_TRY(const ClusterLock lock, ClusterLock::acquire(cluster));
  SKIFF_TRY(LocalClusterSettings settings, cluster.settings());
  SKIFF_CHECK(
      stop_supervisor(cluster, SIGINT));  // its data is deleted, so pods need no grace period
  const auto cluster_kubeconfig = cluster.read_kubeconfig();
  // The contexts go first: only the cluster's files show which entries are its own.
  Result<void> result;
  for (const AddedContext& added : std::exchange(settings.contexts, {})) {
    const Result<void> removed = cluster_kubeconfig ? unmerge_kubeconfig(added, *cluster_kubeconfig)
                                                    : cluster_kubeconfig.error();
    if (result && !removed)
      result = annotate(removed.error(), "failed to remove context " + added.name);
  }
  (void)cluster.save(settings);  // for a later attempt; deleting must also work on a full disk
  Staging::remove_abandoned(cluster);
  SKIFF_CHECK(remove_cluster(cluster));
  return result;
}

Result<int> ls_main(cmdutil::CommandLine& line) {
  cmdutil::OutputFlag output;
  output.add_to(line, true);
  SKIFF_CHECK(line.parse("usage: skiff ls      list local clusters and their forwarded ports\n"));
  const std::vector<ListedCluster> clusters = describe_clusters();
  if (output.json()) {
    cmdutil::print_json(api::encode_record(clusters));
  } else if (output.names()) {
    for (const ListedCluster& c : clusters) print_out("{}\n", c.name);
  } else if (clusters.empty()) {
    print_out("No clusters. Create one with: skiff up\n");
  } else {
    print_clusters(clusters);
  }
  return 0;
}

Result<int> pause_main(cmdutil::CommandLine& line) {
  return run_on_clusters(
      line, "usage: skiff pause [NAME...]      suspend a local cluster until skiff resume",
      "is paused", [](const LocalCluster& c) { return signal_locked(c, SIGSTOP); });
}

Result<int> resume_main(cmdutil::CommandLine& line) {
  return run_on_clusters(line, "usage: skiff resume [NAME...]      resume a paused local cluster",
                         "resumed",
                         [](const LocalCluster& c) { return signal_locked(c, SIGCONT); });
}

Result<int> stop_main(cmdutil::CommandLine& line) {
  return run_on_clusters(
      line,
      "usage: skiff stop [NAME...]      shut a local cluster down gracefully and keep its data",
      "is stopped", stop);
}

Result<int> start_main(cmdutil::CommandLine& line) {
  UpArguments requested;
  add_wait_flag(line, &requested.wait);
  SKIFF_TRY(const Selection selection,
            parse_clusters(line, "usage: skiff start [NAME]      start a stopped local cluster",
                           LifecycleAction::start));
  SKIFF_TRY(const auto settings, selection.clusters.front().settings());
  requested.name = selection.clusters.front().name();
  requested.create = false;
  if (!settings.contexts.empty()) requested.kubeconfig = settings.contexts.back().kubeconfig;
  return bring_up(requested);
}

Result<int> down_main(cmdutil::CommandLine& line) {
  const auto current_context = [] {
    const auto config = cmdutil::user_kubeconfig();
    return config ? api::clientcmdv1::Config(*config).current_context() : std::string();
  };
  const std::string before = current_context();
  Result<int> code = run_on_clusters(
      line, "usage: skiff down [NAME...]      delete a local cluster and all its data", "deleted",
      delete_cluster, LifecycleAction::remove);
  const std::string now = current_context();
  if (now == before) return code;
  if (now.empty() || now == kNoContext) {
    print_out("kubectl now has no context; choose one with kubectl config use-context.\n");
  } else {
    print_out("kubectl now uses the context {}.\n", now);
  }
  return code;
}

}  // namespace skiff::localcluster
