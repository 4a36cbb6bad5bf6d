// skiff node stop, start and shell, and skiff connect: commands for one node of a local cluster.
#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <csignal>
#include <map>

#include "cluster/manager.hpp"
#include "cluster/operations.hpp"
#include "commands/commands.hpp"
#include "network/host_names.hpp"
#include "nodes/node_readiness.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/spawn.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::localcluster {
namespace {

constexpr const char* kNodeUsage =
    "usage: skiff node stop NODE [--force]       shut one node of a local cluster down\n"
    "       skiff node start NODE                start it again\n"
    "       skiff node shell NODE [-- COMMAND]   run a shell or a command on it, as root\n";
constexpr const char* kConnectUsage =
    "usage: skiff connect [-- COMMAND]      run a shell or a command in a local cluster's "
    "network\n\n"
    "It has your files and programs, and reaches Services and pods by their names in the "
    "cluster.\n";
constexpr Duration kNodeTimeout = 60s;

bool has_named_node(const LocalCluster& cluster, const std::string& node) {
  const Result<LocalClusterSettings> settings = cluster.settings();
  const std::int64_t number = settings ? settings->number_of_node(node) : 0;
  return number >= 1 && number <= settings->nodes;
}

// Unlike node-1, a name such as kind's tells the cluster. The current one is tried first.
Result<LocalCluster> cluster_of_node(const cmdutil::ClusterSelector& selector,
                                     const std::string& node) {
  Result<LocalCluster> selected = select_local(selector);
  if (!selector.cluster.empty() || !selector.context.empty() || !selector.kubeconfig.empty() ||
      node_number(node) != 0 || (selected && has_named_node(*selected, node)))
    return selected;
  std::vector<LocalCluster> found = LocalCluster::all();
  std::erase_if(found, [&](const LocalCluster& one) { return !has_named_node(one, node); });
  if (found.empty()) return selected;
  if (found.size() == 1) return found.front();
  std::string message = "several clusters have the node " + node + "; pass --cluster with one of:";
  for (const LocalCluster& one : found) message += " " + one.name();
  return bad_request(message);
}

Result<LocalCluster> running_cluster(Result<LocalCluster> selected) {
  SKIFF_TRY(const LocalCluster cluster, std::move(selected));
  SKIFF_CHECK(cluster.become_owner());
  SKIFF_CHECK(cluster.require_running());
  return cluster;
}

// Records whether the supervisor should leave the node stopped, and tells it.
Result<void> set_stopped(const LocalCluster& cluster, const std::string& node, bool stopped) {
  SKIFF_TRY(LocalClusterSettings settings, cluster.settings());
  std::erase(settings.stopped_nodes, node);
  if (stopped) settings.stopped_nodes.push_back(node);
  SKIFF_CHECK(cluster.save(settings));
  if (const pid_t supervisor = cluster.supervisor(); supervisor != 0) ::kill(supervisor, SIGHUP);
  return {};
}

Task<Result<void>> stop_node(Env env, LocalCluster cluster, std::string node, bool force) {
  SKIFF_CO_TRY(const LocalClusterSettings settings, cluster.settings());
  if (settings.number_of_node(node) == 1) {
    co_return bad_request(
        node + " runs the control plane; stop the whole cluster with skiff stop " + cluster.name());
  }
  SKIFF_CO_TRY(const ClusterLock lock, ClusterLock::acquire_intact(cluster));
  if (const Result<pid_t> machine = find_machine(cluster, node)) {
    const TimePoint deadline = env.clock->now() + kNodeTimeout;
    for (int signal = force ? SIGKILL : SIGTERM; ::kill(*machine, signal) == 0;) {
      co_await env.clock->sleep_for(20ms);
      if (env.clock->now() > deadline + kNodeTimeout) {
        co_return Error{Code::timeout, "timed out waiting for " + node + " to stop"};
      }
      signal = env.clock->now() < deadline ? 0 : SIGKILL;
    }
  }
  SKIFF_CO_CHECK(set_stopped(cluster, node, true));
  print_out("{} is stopped. Start it with: skiff node start {} --cluster {}\n", node, node,
            cluster.name());
  co_return Result<void>();
}

Task<Result<void>> start_node(Env env, LocalCluster cluster, std::string node,
                              std::optional<Duration> wait) {
  SKIFF_CO_TRY(const Duration usual, default_wait());
  SKIFF_CO_TRY(const ClusterLock lock, ClusterLock::acquire_intact(cluster));
  NodeWaiter waiter(env, cluster);
  SKIFF_CO_CHECK(set_stopped(cluster, node, false));
  if (wait == Duration::zero()) co_return Result<void>();
  SKIFF_CO_TRY(const LocalClusterSettings settings, cluster.settings());
  const std::int64_t number = settings.number_of_node(node);
  const auto ready = co_await waiter.wait(number, number, NodeStage::ready, wait.value_or(usual));
  if (!ready) co_return unavailable(ready.error().message + "\nLog: " + cluster.file("log"));
  print_out("{} is ready.\n", node);
  co_return Result<void>();
}

// `kinds` are names in /proc/PID/ns. Also enters the user namespace of a rootless cluster.
Result<void> enter_namespaces(const LocalCluster& cluster, const std::string& node,
                              std::vector<std::string> kinds) {
  SKIFF_TRY(const pid_t machine, find_machine(cluster, node));
  if (::geteuid() != 0) kinds.insert(kinds.begin(), "user");
  std::vector<UniqueFd> namespaces;  // /proc changes with the mount namespace
  for (const std::string& kind : kinds) {
    const std::string path = fmt::format("/proc/{}/ns/{}", machine, kind);
    namespaces.emplace_back(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (!namespaces.back()) return errno_error(errno, "failed to open " + path);
  }
  for (const UniqueFd& fd : namespaces) {
    if (::setns(fd.get(), 0) != 0) return errno_error(errno, "failed to enter " + node);
  }
  return {};
}

// Replaces this process with `command`, or with a shell. Returns only a failure.
Error execute(std::vector<std::string> command) {
  if (command.empty()) {
    const std::string shell = cmdutil::getenv_or_empty("SHELL");
    command.push_back(::access(shell.c_str(), X_OK) == 0 ? shell : "/bin/sh");
  }
  std::vector<char*> argv(command.size() + 1);
  for (std::size_t i = 0; i < command.size(); ++i) argv[i] = command[i].data();
  ::execvp(argv[0], argv.data());
  return errno_error(errno, "failed to run " + command.front());
}

// Pods can read the environment of a process on their node, and the shell's may have credentials.
void reduce_environment() {
  std::map<std::string, std::string> kept = {
      {"PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}};
  for (const char* name : {"HOME", "LANG", "SHELL", "TERM"})
    kept[name] = cmdutil::getenv_or_empty(name);
  ::clearenv();
  for (const auto& [name, value] : kept) {
    if (!value.empty()) ::setenv(name.c_str(), value.c_str(), 1);
  }
  ::prctl(PR_SET_DUMPABLE, 0);  // the rest stays in memory until the next exec
}

Result<int> run_node_shell(const LocalCluster& cluster, const std::string& node,
                           std::vector<std::string> command) {
  SKIFF_CHECK(enter_namespaces(cluster, node, {"net", "uts", "ipc", "pid", "mnt"}));
  reduce_environment();
  const pid_t child = ::fork();  // only a child enters the PID namespace
  if (child < 0) return errno_error(errno, "failed to start a process on " + node);
  if (child == 0) {
    print_err("skiff node: {}\n", execute(std::move(command)).message);
    ::_exit(127);
  }
  for (const int number : {SIGINT, SIGQUIT}) std::signal(number, SIG_IGN);  // the child gets them
  return sys::wait_for_child(child);
}

// Bind-mounts a file with `text` over `path`, in this process's mount namespace.
Result<void> mount_text_over(const LocalCluster& cluster, const std::string& path,
                             const std::string& text) {
  const std::string source = cluster.file("connect/" + path.substr(path.rfind('/') + 1));
  if (const auto present = files::read(source); !present || *present != text) {
    SKIFF_CHECK(files::write_public(source, text));
  }
  if (::mount(source.c_str(), path.c_str(), nullptr, MS_BIND, nullptr) == 0) return {};
  return errno_error(errno, "failed to mount " + path);
}

// Resolves names as a pod in the namespace "default" does.
Result<void> use_cluster_dns(const LocalCluster& cluster) {
  SKIFF_TRY(const LocalClusterSettings settings, cluster.settings());
  SKIFF_TRY(const auto options, server::parse_server_options(settings.server_flags));
  const daemon::Addresses& given = options.node.cluster.nameservers;
  const daemon::Addresses servers = given.empty() ? options.node.cluster_dns() : given;
  if (servers.empty()) return unavailable("the cluster's DNS is disabled");
  const std::string& domain = options.node.cluster.domain;
  std::string resolv_conf = "search default.svc." + domain + " svc." + domain + " " + domain;
  for (const std::string& host_domain : host_search_domains()) resolv_conf += " " + host_domain;
  resolv_conf += "\noptions ndots:5\n";
  for (const auto& server : servers) resolv_conf += "nameserver " + server.to_string() + "\n";
  if (::unshare(CLONE_NEWNS) != 0 || ::mount("none", "/", nullptr, MS_REC | MS_SLAVE, nullptr) != 0)
    return errno_error(errno, "failed to create a mount namespace");
  SKIFF_CHECK(mount_text_over(cluster, "/etc/resolv.conf", resolv_conf));
  // systemd-resolved and mDNS would answer from outside the cluster.
  const Result<std::string> sources = files::read("/etc/nsswitch.conf");
  if (!sources) return {};
  std::string text = "hosts: files dns\n";
  for (const auto& line : split_nonempty<std::string>(*sources, "\n")) {
    if (!trim(line).starts_with("hosts")) text += line + "\n";
  }
  return mount_text_over(cluster, "/etc/nsswitch.conf", text);
}

}  // namespace

Result<int> node_main(cmdutil::CommandLine& line) {
  const bool& force = line.value("force", false, "", "stop the node at once, as a power cut would");
  std::optional<Duration> wait;
  add_wait_flag(line, &wait);
  cmdutil::ClusterSelector selector;
  selector.add_local_flags(line);
  std::vector<std::string> command = line.take_after_dashes();
  SKIFF_TRY(const auto words,
            line.parse_subcommand(
                kNodeUsage, {{"stop", {1}, {"force"}}, {"start", {1}, {"wait"}}, {"shell", {1}}}));
  const std::string& verb = words[0];
  if (!command.empty() && verb != "shell") return line.usage_error();
  SKIFF_TRY(const LocalCluster cluster, running_cluster(cluster_of_node(selector, words[1])));
  SKIFF_TRY(const LocalClusterSettings settings, cluster.settings());
  const std::int64_t number = settings.number_of_node(words[1]);
  if (number < 1 || number > settings.nodes) {
    return bad_request("the cluster \"" + cluster.name() + "\" has no node \"" + words[1] +
                       "\"; its last node is " + settings.name_of_node(settings.nodes) +
                       ", and --cluster selects another cluster");
  }
  const std::string node = settings.name_of_node(number);
  if (verb == "shell") return run_node_shell(cluster, node, std::move(command));
  return cmdutil::run_task([&](Env env) {
    return verb == "stop" ? stop_node(env, cluster, node, force)
                          : start_node(env, cluster, node, wait);
  });
}

Result<int> connect_main(cmdutil::CommandLine& line) {
  cmdutil::ClusterSelector selector;
  selector.add_local_flags(line);
  std::vector<std::string> command = line.take_after_dashes();
  SKIFF_TRY(const auto words, line.parse(kConnectUsage, {0, cmdutil::CommandLine::kUnlimited}));
  if (!words.empty()) {
    return bad_request("unexpected argument \"" + words[0] + "\"; put -- before a command");
  }
  SKIFF_TRY(const LocalCluster cluster, running_cluster(select_local(selector)));
  SKIFF_CHECK(enter_namespaces(cluster, node_name(1), {"net"}));
  SKIFF_CHECK(use_cluster_dns(cluster));
  return execute(std::move(command));
}

}  // namespace skiff::localcluster
