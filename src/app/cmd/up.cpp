// skiff up, ls, pause, resume, down: local development clusters.
#include <fcntl.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "cmd/commands.hpp"
#include "cmd/connection.hpp"
#include "localcluster/local_cluster.hpp"
#include "localcluster/namespace_init.hpp"
#include "localcluster/user.hpp"
#include "process/proxy_environment.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/base/files.hpp"
#include "skiff/kubectl/flags.hpp"
#include "skiff/kubectl/kubeconfig_file.hpp"
#include "skiff/linux/system.hpp"

namespace skiff::app {
namespace {

namespace fs = std::filesystem;
using api::Value;

struct UpArguments {
  std::vector<std::string> names;
  std::int64_t nodes = 0;
  std::int64_t simulated_nodes = 0;
  std::int64_t port = 0;
  std::string address;
  std::string kubeconfig;
  bool all = false;
  bool help = false;
  std::vector<std::string> server_flags;
};

std::string variable(const char* name) {
  const char* value = std::getenv(name);
  return value != nullptr ? value : "";
}

std::string self_executable() {
  std::error_code ec;
  return fs::read_symlink("/proc/self/exe", ec);
}

// Starts the supervisor as a daemon in its own session, detached from the terminal.
Result<pid_t> start_supervisor(const LocalCluster& cluster) {
  const std::string program = self_executable();
  std::string words[] = {program, "keep", cluster.directory(), program};
  char* argv[] = {words[0].data(), words[1].data(), words[2].data(), words[3].data(), nullptr};
  // The cluster inherits only the proxy settings from this shell.
  if (const auto saved = save_proxy_environment(cluster.file("proxy.env")); !saved) {
    std::fprintf(stderr, "warning: ignoring the proxy: %s\n", saved.error().message.c_str());
  }
  auto variables = local_proxy_environment(cluster.file("proxy.env"), kBridgeNetwork);
  variables.emplace_back("PATH=/usr/sbin:/usr/bin:/sbin:/bin");
  std::vector<char*> environment(variables.size() + 1);
  for (std::size_t i = 0; i < variables.size(); ++i) environment[i] = variables[i].data();
  const std::string log = cluster.file("log");
  posix_spawn_file_actions_t files;
  posix_spawn_file_actions_init(&files);
  posix_spawn_file_actions_addopen(&files, 0, "/dev/null", O_RDONLY, 0);
  posix_spawn_file_actions_addopen(&files, 1, log.c_str(), O_WRONLY | O_CREAT | O_APPEND, 0600);
  posix_spawn_file_actions_adddup2(&files, 1, 2);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSID);
  pid_t pid = 0;
  const int error =
      ::posix_spawn(&pid, program.c_str(), &files, &attributes, argv, environment.data());
  posix_spawnattr_destroy(&attributes);
  posix_spawn_file_actions_destroy(&files);
  if (error != 0) return errno_error(error, "failed to start " + program);
  return pid;
}

// Returns the last fatal error in the log.
std::string last_fatal_log(const LocalCluster& cluster) {
  std::ifstream in(cluster.file("log"));
  std::string found;
  for (std::string line; std::getline(in, line);) {
    if (line.starts_with("skiff: ")) found = line.substr(7);
  }
  return found.empty() ? "see " + cluster.file("log") : found;
}

std::int64_t count_ready(const Value& nodes) {
  return std::ranges::count_if(nodes["items"].items(), api::is_ready);
}

Task<Result<void>> wait_until_ready(Env env, LocalCluster cluster, std::int64_t nodes) {
  constexpr Duration kPause = 10ms;
  constexpr Duration kTimeout = 60s;
  const TimePoint end = env.clock->now() + kTimeout;
  std::shared_ptr<client::HttpClient> client;
  for (; env.clock->now() < end; co_await env.clock->sleep_for(kPause)) {
    if (cluster.supervisor() == 0) co_return Error{Code::unavailable, last_fatal_log(cluster)};
    if (!client) {
      auto connected = co_await connect_remote(env, cluster.file("node-1"), "");
      if (!connected) continue;
      client = std::move(*connected);
    }
    const auto response = co_await call_remote(client.get(), "/api/v1/nodes");
    if (response && count_ready(*response) >= nodes) co_return Result<void>();
  }
  co_return Error{Code::timeout,
                  "the cluster did not become ready within a minute: " + last_fatal_log(cluster)};
}

std::string user_home() {
  const std::optional<LocalUser> user = sudo_user();
  return user ? user->home : variable("HOME");
}

// The configuration that kubectl uses when it is given no flags.
Result<Value> user_kubeconfig() {
  const std::string paths = variable("KUBECONFIG");
  return kubectl::read_kubeconfigs(paths.empty() ? user_home() + "/.kube/config" : paths);
}

// What was current in the file `path` before skiff added contexts to it.
std::string context_before(const std::string& path, const Value& config) {
  const std::string& current = config["current-context"].as_string();
  const std::optional<LocalCluster> cluster = LocalCluster::current(config);
  if (!cluster) return current;
  const auto settings = cluster->settings();
  if (!settings) return "";
  for (const AddedContext& added : settings->contexts) {
    if (added.kubeconfig == path && added.name == current) return added.previous_context;
  }
  return current;
}

Result<void> merge_kubeconfig(const LocalCluster& cluster, LocalClusterSettings& settings,
                              const UpArguments& requested) {
  const std::string path =
      fs::absolute(requested.kubeconfig.empty()
                       ? kubectl::kubeconfig_to_change(variable("KUBECONFIG"), user_home())
                       : requested.kubeconfig);
  Value others;
  if (requested.kubeconfig.empty()) {
    SKIFF_TRY(others, user_kubeconfig());
  }
  SKIFF_TRY(const Value own, cluster.read_kubeconfig());
  AddedContext added{path, cluster.context()};
  const auto known = std::ranges::find(settings.contexts, path, &AddedContext::kubeconfig);
  if (known != settings.contexts.end()) {
    added = *known;
    settings.contexts.erase(known);
  }
  if (::access(path.c_str(), F_OK) != 0) added.created_kubeconfig = true;
  const auto add = [&](Value& config) {
    added.previous_context = context_before(path, config);
    added.name = kubectl::add_context(config, own, added.name, others);
    config.set("current-context", added.name);
    return true;
  };
  const std::string directory = fs::path(path).parent_path();
  const bool had_directory = ::access(directory.c_str(), F_OK) == 0;
  SKIFF_CHECK(kubectl::change_kubeconfig(path, add));
  if (const auto user = sudo_user(); user && added.created_kubeconfig) {
    const bool given = ::chown(path.c_str(), user->uid, user->gid) == 0 &&
                       (had_directory || ::chown(directory.c_str(), user->uid, user->gid) == 0);
    if (!given)
      return errno_error(errno, "failed to change the owner of " + path + " to the invoking user");
  }
  settings.contexts.push_back(added);
  return cluster.save(settings);
}

Result<void> unmerge_kubeconfig(const AddedContext& added, const Value& own) {
  if (::access(added.kubeconfig.c_str(), F_OK) != 0) return {};
  const auto others = user_kubeconfig();
  bool empty = false;
  SKIFF_CHECK(kubectl::change_kubeconfig(added.kubeconfig, [&](Value& config) {
    const bool changed = kubectl::remove_context(config, own, added.name, added.previous_context,
                                                 others ? *others : Value());
    empty = config["contexts"].empty() && config["clusters"].empty() && config["users"].empty();
    return changed;
  }));
  if (!empty || !added.created_kubeconfig) return {};
  std::error_code ec;
  fs::remove(added.kubeconfig, ec);
  // Any other directory is the user's own, even when it is empty.
  const fs::path directory = fs::path(added.kubeconfig).parent_path();
  if (directory.filename() == ".kube") ::rmdir(directory.c_str());
  return {};
}

// Returns a one-line summary of the features unavailable on this host, or "".
std::string unavailable_features() {
  if (::geteuid() == 0) return "";
  std::string out = "Rootless mode: CPU and memory limits are not enforced";
  // See find_id_mappings(): without a range of its own, the cluster has no user but this one.
  if (find_id_mappings().count == 0) {
    out += ", and pods can only run as UID 0 (install the uidmap package for other UIDs)";
  }
  return out + ".\n";
}

bool has_kubectl() {
  std::istringstream directories(variable("PATH"));
  for (std::string directory; std::getline(directories, directory, ':');) {
    if (::access((directory + "/kubectl").c_str(), X_OK) == 0) return true;
  }
  return false;
}

// Prints how to access the cluster and suggests next steps.
void print_next_steps(const LocalCluster& cluster, const LocalClusterSettings& settings) {
  const std::string name = cluster.name() == "default" ? "" : " " + cluster.name();
  std::printf("%s now uses this cluster (context %s in %s).\n",
              has_kubectl() ? "kubectl" : "kubectl is not installed, but skiff kubectl",
              settings.contexts.back().name.c_str(), settings.contexts.back().kubeconfig.c_str());
  std::printf("Dashboard: skiff open%s    Demo: skiff tour    Delete: skiff down%s\n", name.c_str(),
              name.c_str());
}

// Refuses the flags that cannot be applied to an existing cluster.
Result<void> check_changes(const LocalCluster& cluster, const LocalClusterSettings& settings,
                           const UpArguments& requested) {
  const auto refuse = [&](const std::string& change) {
    return Error{Code::bad_request,
                 "failed to " + change + ": cluster \"" + cluster.name() +
                     "\" already exists; choose another name, or remove it with skiff down " +
                     cluster.name()};
  };
  if (requested.nodes > 0 && requested.nodes < settings.nodes) return refuse("reduce --nodes");
  if (!requested.address.empty() && requested.address != settings.address)
    return refuse("change --address");
  if (requested.port != 0 && requested.port != settings.port && cluster.supervisor() != 0)
    return refuse("change --port");
  if (!requested.server_flags.empty() && requested.server_flags != settings.server_flags) {
    return refuse("change --sim-nodes or the server flags");
  }
  return {};
}

Result<LocalClusterSettings> settings_for(const LocalCluster& cluster, const UpArguments& requested,
                                          bool fresh) {
  LocalClusterSettings settings;
  if (!fresh) {
    SKIFF_TRY(settings, cluster.settings());
    SKIFF_CHECK(check_changes(cluster, settings, requested));
  }
  if (requested.nodes != 0) settings.nodes = requested.nodes;
  if (settings.nodes < 1 || settings.nodes > kMaxMachines) {
    return Error{Code::bad_request, "--nodes: expected 1 to " + std::to_string(kMaxMachines)};
  }
  if (cluster.supervisor() != 0) return settings;
  if (fresh) {
    if (!requested.address.empty()) settings.address = requested.address;
    settings.server_flags = requested.server_flags;
  }
  if (requested.port != 0) settings.port = requested.port;
  const std::int64_t port = free_port(settings.address, settings.port);
  if (port == 0 || (requested.port != 0 && port != requested.port)) {
    return Error{Code::unavailable, "port " + std::to_string(settings.port) + " on " +
                                        settings.address +
                                        " is in use; choose another with --port"};
  }
  settings.port = port;
  return settings;
}

Result<void> remove_files(const LocalCluster& cluster) {
  // Pods' users own some of it, and exist only inside.
  const auto remove = [](const std::string& directory) {
    std::error_code ec;
    fs::remove_all(directory, ec);
    return ec ? 1 : 0;
  };
  if (run_as_namespace_root(find_id_mappings(), remove, cluster.directory()) != 0) {
    std::error_code ec;
    fs::remove_all(cluster.directory(), ec);
    if (ec) return errno_error(ec.value(), "failed to remove " + cluster.directory());
  }
  std::error_code ec;  // the directories above, where nothing else is in them
  fs::remove(clusters_directory(), ec);
  fs::remove(fs::path(clusters_directory()).parent_path(), ec);
  return {};
}

Task<Result<void>> up(Env env, UpArguments requested) {
  SKIFF_CO_TRY(const LocalCluster cluster,
               LocalCluster::named(requested.names.empty() ? "default" : requested.names[0]));
  const TimePoint began = env.clock->now();
  const bool fresh = !cluster.exists();
  SKIFF_CO_TRY(LocalClusterSettings settings, settings_for(cluster, requested, fresh));
  SKIFF_CO_CHECK(cluster.save(settings));
  const pid_t supervisor = cluster.supervisor();
  if (supervisor != 0) {
    ::kill(supervisor, SIGHUP);  // there may be nodes to add
  } else {
    std::ignore = ::truncate(cluster.file("log").c_str(), 0);
    std::error_code ec;
    fs::remove(cluster.file("ports"), ec);
    SKIFF_CO_TRY(const pid_t pid, start_supervisor(cluster));
    while (cluster.supervisor() == 0 && ::kill(pid, 0) == 0 &&
           ::waitpid(pid, nullptr, WNOHANG) == 0) {
      co_await env.clock->sleep_for(1ms);
    }
  }
  const Result<void> ready = co_await wait_until_ready(env, cluster, settings.nodes);
  if (!ready) {
    const bool ended = cluster.supervisor() == 0;
    if (fresh && ended) (void)remove_files(cluster);
    const std::string reason = ended ? userns_blocker() : "";
    if (!reason.empty()) co_return Error{Code::forbidden, reason};
    co_return ready.error();
  }
  const Result<void> merged = merge_kubeconfig(cluster, settings, requested);
  const double seconds = std::chrono::duration<double>(env.clock->now() - began).count();
  std::printf("Cluster \"%s\" is ready: %lld node%s, after %.2f s.\n", cluster.name().c_str(),
              static_cast<long long>(settings.nodes), settings.nodes == 1 ? "" : "s", seconds);
  if (fresh) std::fputs(unavailable_features().c_str(), stdout);
  if (!merged) {
    std::printf("%s\nUse it with: export KUBECONFIG=%s\n", merged.error().message.c_str(),
                cluster.kubeconfig().c_str());
  } else {
    print_next_steps(cluster, settings);
  }
  co_return Result<void>();
}

// --- ls

const char* state_of(const LocalCluster& cluster) {
  const pid_t supervisor = cluster.supervisor();
  if (supervisor == 0) return "stopped";
  const std::vector<pid_t> tree = process_tree(supervisor);
  return tree.size() > 1 && is_stopped(tree[1]) ? "paused" : "running";
}

std::string ports_of(const LocalCluster& cluster) {
  std::ifstream in(cluster.file("ports"));
  std::string out;
  std::string service;
  std::string address;
  while (in >> service >> address) out += (out.empty() ? "" : ", ") + address + "=" + service;
  return out.empty() ? "-" : out;
}

int list_clusters() {
  const std::vector<LocalCluster> all = LocalCluster::all();
  if (all.empty()) {
    std::printf("No clusters. Create one with: skiff up\n");
    return 0;
  }
  std::printf("%-16s %-8s %-5s %-26s %-20s %s\n", "NAME", "STATUS", "NODES", "SERVER", "CONTEXT",
              "PORTS");
  for (const LocalCluster& cluster : all) {
    const auto s = cluster.settings();
    if (!s) continue;
    const std::string server = "https://" + s->address + ":" + std::to_string(s->port);
    const bool runs = cluster.supervisor() != 0;
    std::printf("%-16s %-8s %-5lld %-26s %-20s %s\n", cluster.name().c_str(), state_of(cluster),
                static_cast<long long>(s->nodes), server.c_str(),
                s->contexts.empty() ? "-" : s->contexts.back().name.c_str(),
                runs ? ports_of(cluster).c_str() : "-");
  }
  return 0;
}

// --- pause, resume, down

// Stops or continues every process of the cluster. Stopped processes use no CPU.
Result<void> signal_inside(const LocalCluster& cluster, int number) {
  const pid_t supervisor = cluster.supervisor();
  if (supervisor == 0) {
    return Error{Code::bad_request, "the cluster \"" + cluster.name() +
                                        "\" is not running: skiff up " + cluster.name() +
                                        " starts it"};
  }
  std::set<pid_t> notified;
  for (bool more = true; more;) {  // a process may have forked meanwhile
    more = false;
    const std::vector<pid_t> tree = process_tree(supervisor);
    for (std::size_t i = 1; i < tree.size(); ++i) {
      if (!notified.insert(tree[i]).second) continue;
      more = true;
      if (::kill(tree[i], number) != 0 && errno != ESRCH) {
        return errno_error(errno, "failed to signal process " + std::to_string(tree[i]));
      }
    }
  }
  return {};
}

Result<void> down(const LocalCluster& cluster) {
  SKIFF_TRY(const LocalClusterSettings settings, cluster.settings());
  const pid_t supervisor = cluster.supervisor();
  if (supervisor != 0) {
    ::kill(supervisor, SIGTERM);
    constexpr int kTries = 2000;
    constexpr useconds_t kPause = 5'000;
    for (int i = 0; cluster.supervisor() != 0; ++i) {
      if (i == kTries)
        return Error{Code::timeout, "timed out waiting for the cluster's supervisor to exit"};
      ::usleep(kPause);
    }
  }
  const auto own = cluster.read_kubeconfig();
  SKIFF_CHECK(remove_files(cluster));
  Result<void> result;
  for (const AddedContext& added : settings.contexts) {
    const Result<void> removed = own ? unmerge_kubeconfig(added, *own) : own.error();
    if (!removed) result = annotate(removed.error(), "failed to remove context " + added.name);
  }
  return result;
}

// Parses flags and up to `max_names` cluster names. Returns an exit code, or -1 to continue.
int parse(kubectl::Flags& flags, UpArguments& requested, const std::vector<std::string>& args,
          std::size_t max_names, const char* command, const char* usage) {
  flags.add("help", &requested.help, "", "show this help", 'h');
  auto rest = flags.parse(args);
  if (!rest) {
    std::fprintf(stderr, "skiff %s: %s\n", command, rest.error().message.c_str());
    return 1;
  }
  if (requested.help) {
    std::printf("%s\nFlags:\n%s", usage, flags.help().c_str());
    return 0;
  }
  if (rest->size() > max_names) {
    std::fprintf(stderr, "skiff %s: unexpected argument \"%s\"\n", command,
                 (*rest)[max_names].c_str());
    return 1;
  }
  requested.names = std::move(*rest);
  return -1;
}

// The cluster of the current context or, if no context is current, the only cluster.
Result<LocalCluster> implied_cluster() {
  const std::vector<LocalCluster> all = LocalCluster::all();
  if (all.empty()) return Error{Code::not_found, "there is no cluster; skiff up creates one"};
  SKIFF_TRY(const Value config, user_kubeconfig());
  if (const auto current = LocalCluster::current(config)) return *current;
  const std::string& context = config["current-context"].as_string();
  if (context.empty() && all.size() == 1) return all.front();
  std::string message = "failed to choose a cluster: ";
  message += context.empty()
                 ? "there is no current context"
                 : "the current context \"" + context + "\" is not a cluster of skiff up";
  message += "; name one of:";
  for (const LocalCluster& cluster : all) message += " " + cluster.name();
  return Error{Code::bad_request, message};
}

// Checks every name first, so that a mistyped command changes nothing.
Result<std::vector<LocalCluster>> selected_clusters(const UpArguments& requested) {
  if (requested.all && !requested.names.empty()) {
    return Error{Code::bad_request, "--all cannot be combined with cluster names"};
  }
  if (requested.all) return LocalCluster::all();
  std::vector<LocalCluster> out;
  for (const std::string& name : std::set(requested.names.begin(), requested.names.end())) {
    SKIFF_TRY(const LocalCluster cluster, LocalCluster::named(name));
    SKIFF_CHECK(cluster.settings());
    out.push_back(cluster);
  }
  if (out.empty()) {
    SKIFF_TRY(const LocalCluster cluster, implied_cluster());
    out.push_back(cluster);
  }
  return out;
}

// pause, resume and down: the same for one cluster or for all.
int for_each(const char* command, const char* usage, const std::vector<std::string>& args,
             const char* done, Result<void> (*change)(const LocalCluster& cluster)) {
  UpArguments requested;
  kubectl::Flags flags;
  flags.add("all", &requested.all, "", "act on all local clusters", 'a');
  const std::string help =
      std::string(usage) + "\nNAME defaults to the cluster of kubectl's current context.\n";
  if (const int code = parse(flags, requested, args, args.size(), command, help.c_str()); code >= 0)
    return code;
  const auto clusters = selected_clusters(requested);
  if (!clusters) {
    std::fprintf(stderr, "skiff %s: %s\n", command, clusters.error().message.c_str());
    return 1;
  }
  int code = 0;
  for (const LocalCluster& cluster : *clusters) {
    const auto known = cluster.settings();
    const Result<void> changed = known ? change(cluster) : known.error();
    if (changed) {
      std::printf("Cluster \"%s\" %s.\n", cluster.name().c_str(), done);
      continue;
    }
    std::fprintf(stderr, "skiff %s: %s\n", command, changed.error().message.c_str());
    code = 1;
  }
  return code;
}

}  // namespace

int up_main(std::vector<std::string> args) {
  UpArguments requested;
  kubectl::Flags flags;
  flags.add("nodes", &requested.nodes, "N", "number of nodes; can be increased later (default 1)",
            'n');
  flags.add("sim-nodes", &requested.simulated_nodes, "N",
            "number of additional simulated nodes (default 0)");
  flags.add("port", &requested.port, "PORT",
            "API server port (default: the first free port from 6443)");
  flags.add("address", &requested.address, "ADDR",
            "IP address that the API server and NodePorts listen on (default 127.0.0.1)");
  flags.add("kubeconfig", &requested.kubeconfig, "FILE",
            "kubeconfig file to add the context to (default: $KUBECONFIG, then ~/.kube/config)");
  if (const auto dashes = std::find(args.begin(), args.end(), "--"); dashes != args.end()) {
    requested.server_flags.assign(dashes + 1, args.end());
    args.erase(dashes, args.end());
  }
  const int code = parse(flags, requested, args, 1, "up",
                         "usage: skiff up [NAME] [FLAGS] [-- SERVER FLAGS]\n\n"
                         "Starts a local cluster in the background, isolated in Linux namespaces. "
                         "skiff down deletes it.\n");
  if (code >= 0) return code;
  if (requested.simulated_nodes != 0) {
    requested.server_flags.push_back("--sim-nodes=" + std::to_string(requested.simulated_nodes));
  }
  return run_command("up", [requested](Env env) { return up(env, requested); });
}

int ls_main(std::vector<std::string> args) {
  UpArguments requested;
  kubectl::Flags flags;
  const int code =
      parse(flags, requested, args, 0, "ls", "usage: skiff ls      list local clusters\n");
  return code >= 0 ? code : list_clusters();
}

int pause_main(std::vector<std::string> args) {
  return for_each(
      "pause", "usage: skiff pause [NAME...]      suspend a local cluster until skiff resume\n",
      args, "is paused", [](const LocalCluster& d) { return signal_inside(d, SIGSTOP); });
}

int resume_main(std::vector<std::string> args) {
  return for_each("resume", "usage: skiff resume [NAME...]      resume a paused local cluster\n",
                  args, "resumed", [](const LocalCluster& d) { return signal_inside(d, SIGCONT); });
}

int down_main(std::vector<std::string> args) {
  return for_each("down",
                  "usage: skiff down [NAME...]      delete a local cluster and all its data\n",
                  args, "deleted", down);
}

}  // namespace skiff::app
