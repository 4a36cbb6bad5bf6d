// skiff up: creates, starts or updates a local cluster.
#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <boost/asio/signal_set.hpp>
#include <cerrno>
#include <csignal>
#include <filesystem>
#include <set>

#include "cluster/environment.hpp"
#include "cluster/named_save.hpp"
#include "cluster/operations.hpp"
#include "cluster/registry_hosting.hpp"
#include "commands/commands.hpp"
#include "commands/dns_deployment.hpp"
#include "commands/up_arguments.hpp"
#include "network/host_names.hpp"
#include "nodes/host_files.hpp"
#include "nodes/node_config.hpp"
#include "nodes/node_readiness.hpp"
#include "nodes/node_settings.hpp"
#include "ports/service_proxy.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/storage.hpp"
#include "skiff/api/helpers/default_class.hpp"
#include "skiff/api/wellknown/local_addresses.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/api/wellknown/local_path_class.hpp"
#include "skiff/api/wellknown/volume_path.hpp"
#include "skiff/features/localcluster/cluster_description.hpp"
#include "skiff/features/localcluster/contexts.hpp"
#include "skiff/features/localcluster/delegation.hpp"
#include "skiff/features/localcluster/file_systems.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/linux/spawn.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/cmdutil/quoting.hpp"
#include "skiff/program/commands/cluster_images.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::localcluster {
namespace {

namespace fs = std::filesystem;
using api::Value;

struct SupervisorStart {
  PortChoice ports;
  const ClusterLock* lock = nullptr;
};

// Starts the supervisor as a daemon in its own session, detached from the terminal.
Result<pid_t> start_supervisor(const LocalCluster& cluster, const SupervisorStart& start) {
  std::error_code ec;  // nodes cannot follow symbolic links on the host
  const std::string program = fs::read_symlink("/proc/self/exe", ec);
  const DelegatedScope scope = find_delegated_scope();
  std::vector<std::string> command = scope.command;
  command.insert(command.end(), {program, "keep", fs::canonical(cluster.directory(), ec), program});
  std::set<std::string> directories;
  for (const LocalCluster& one : LocalCluster::all()) {
    directories.insert(fs::path(one.directory()).parent_path());
  }
  directories.insert(fs::path(cluster.directory()).parent_path());
  command.insert(command.end(), directories.begin(), directories.end());
  if (start.ports.fixed_port) command.emplace_back("--fixed-port");
  if (start.ports.fixed_registry_port) command.emplace_back("--fixed-registry-port");
  SKIFF_TRY(const ClusterEnvironment environment, cluster_environment(cluster));
  command.push_back(fmt::format("--environment={}", environment.of_supervisor.get()));
  std::vector<std::string> variables = environment.of_nodes;
  variables.emplace_back("PATH=/usr/sbin:/usr/bin:/sbin:/bin");
  if (in_container_image()) variables.emplace_back("SKIFF_FULL_GRACE_PERIODS=1");
  variables.insert(variables.end(), scope.environment.begin(), scope.environment.end());
  const std::string path = cluster.file("log");
  const UniqueFd log(::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600));
  if (!log) return errno_error(errno, "failed to open " + path);
  return sys::spawn_program(command, {.environment = variables,
                                      .streams = {start.lock->fd(), log.get(), log.get()},
                                      .group = sys::SpawnOptions::Group::new_session});
}

// Saves the settings and has the supervisor apply them, starting it if necessary.
Task<Result<void>> apply_settings(Env env, LocalCluster cluster, LocalClusterSettings settings,
                                  SupervisorStart start) {
  SKIFF_CO_CHECK(cluster.save(settings));
  if (const pid_t supervisor = cluster.supervisor(); supervisor != 0) {
    if (cluster.paused()) SKIFF_CO_CHECK(signal_cluster(cluster, SIGCONT));
    ::kill(supervisor, SIGHUP);
    co_return Result<void>();
  }
  std::error_code ec;
  for (const char* name : {"log", "ports"}) fs::remove(cluster.file(name), ec);
  SKIFF_CO_TRY(const pid_t pid, start_supervisor(cluster, start));
  while (cluster.supervisor() == 0 && ::waitpid(pid, nullptr, WNOHANG) == 0) {
    co_await env.clock->sleep_for(1ms);
  }
  co_return Result<void>();
}

// The name of a node above `after.nodes` that holds data of the volume, or "".
std::string removed_node_with_data(const LocalCluster& cluster, const LocalClusterSettings& after,
                                   api::corev1::PersistentVolume object) {
  const std::int64_t nodes = after.nodes;
  const auto& owner = object.labels()[wellknown::local_path::kNode];
  if (after.number_of_node(owner) > nodes) return owner;
  const auto spec = object.spec();
  const auto terms = spec.node_affinity().required().node_selector_terms();
  const auto& named = terms[0].match_expressions()[0].values()[0];
  if (after.number_of_node(named) > nodes) return named;
  // Other volumes are wherever their pods have run.
  const auto& path = wellknown::volume_path(spec);
  for (std::int64_t number = nodes + 1; !path.empty() && number <= kMaxMachines; ++number) {
    std::error_code ec;
    const bool empty = fs::is_empty(cluster.file(node_name(number)) + "/root/" + path, ec);
    if (!empty && ec != std::errc::no_such_file_or_directory) return after.name_of_node(number);
  }
  return "";
}

// Fails if a node above `after.nodes` holds the data of a volume that is still claimed or retained.
Task<Result<void>> check_volumes(client::HttpClient* client, LocalCluster cluster,
                                 LocalClusterSettings after) {
  SKIFF_CO_TRY(const auto list, co_await client->list(client::resources::kPersistentVolumes, {}));
  const auto refuse = [](const std::string& node, const std::string& reason) {
    return Error{Code::conflict, "failed to remove " + node + ": it holds " + reason};
  };
  std::set<std::string> names;
  for (const client::ObjectPtr& object : list.items) {
    names.insert(object->name());
    const api::corev1::PersistentVolume volume(object->root());
    const std::string node = removed_node_with_data(cluster, after, volume);
    if (node.empty()) continue;
    const auto claim = volume.spec().claim_ref();
    if (volume.status().phase() == "Bound") {
      co_return refuse(node, "the data of the claim " + claim.namespace_() + "/" + claim.name() +
                                 "; delete the claim first");
    }
    if (claim.is_set() && volume.spec().persistent_volume_reclaim_policy().str() != "Delete") {
      co_return refuse(node, "the retained volume " + object->name() + "; delete it first");
    }
  }
  for (std::int64_t number = after.nodes + 1; number <= kMaxMachines; ++number) {
    std::error_code ec;
    const std::string storage = cluster.file(node_name(number) + "/storage");
    for (const auto& entry : fs::directory_iterator(storage, ec)) {
      const std::string name = entry.path().filename();
      if (name.starts_with('.') || names.contains(name)) continue;
      co_return refuse(
          after.name_of_node(number),
          "data without a PersistentVolume; move or delete " + entry.path().string() + " first");
    }
  }
  co_return Result<void>();
}

// Deletes what is left of a node that the supervisor no longer runs. The directory goes last, so
// that an interrupted removal is repeated.
Task<Result<void>> remove_node(Env env, LocalCluster cluster, client::HttpClient* client,
                               std::string name, std::string directory) {
  constexpr int kTries = 1000;
  for (int i = 0; i < kTries && power_off(cluster, name); ++i) co_await env.clock->sleep_for(10ms);
  const auto deleted = co_await client->remove(client::resources::kNodes.at("", name));
  SKIFF_CO_CHECK(ignore_error(Code::not_found, deleted));
  SKIFF_CO_TRY(const auto pods, co_await client->list(client::resources::kPods,
                                                      {.field_selector = "spec.nodeName=" + name}));
  for (const client::ObjectPtr& pod : pods.items) {  // the pod garbage collector would wait 40 s
    client::DeleteOptions immediately;
    immediately.grace_period_seconds = 0;
    immediately.uid = pod->uid();
    (void)co_await client->remove(client::resources::kPods.at(pod->key()), immediately);
  }
  co_return remove_cluster_files(cluster.file(directory));
}

Task<Result<void>> publish_registry(client::HttpClient* client, std::int64_t port) {
  const Value hosting =
      Value::object({{"host", fmt::format("localhost:{}", port)},
                     {"hostFromClusterNetwork", fmt::format("{}:{}", kHostName, port)}});
  api::Document<api::corev1::ConfigMap> map;
  map.edit().metadata().set_name(kHostingName);
  map.edit().data().set("localRegistryHosting.v1", api::to_yaml(hosting));
  const client::Ref ref = client::resources::kConfigMaps.at(kHostingNamespace, kHostingName);
  // A conflict means that the user has pointed the ConfigMap at another registry.
  co_return ignore_error(Code::conflict,
                         co_await client->patch(ref, api::PatchType::apply, map.json(),
                                                {.field_manager = kHostingManager}));
}

// Manifests for kind and minikube name their class. A class that the user has defined is kept.
Task<Result<void>> add_standard_class(client::HttpClient* client, LocalClusterSettings settings) {
  SKIFF_CO_TRY(const auto options, server::parse_server_options(settings.server_flags));
  if (options.node.disabled("local-storage")) co_return Result<void>();
  Value storage_class = wellknown::local_path_class();
  const auto metadata = api::edit<api::storagev1::StorageClass>(storage_class).metadata();
  metadata.set_name("standard");
  if (!settings.conventions.standard_is_default) metadata.clear_annotations();
  const client::Ref classes{"storage.k8s.io", "v1", "storageclasses"};
  const auto created = co_await client->create(classes, std::move(storage_class));
  if (!created || !settings.conventions.standard_is_default)
    co_return ignore_error(Code::already_exists, created);
  api::Document<api::storagev1::StorageClass> patch;
  patch.edit().metadata().annotations().set(api::kDefaultStorageClassAnnotations[0], "false");
  co_return ignore_error(
      Code::not_found,
      co_await client->patch(classes.at("", "local-path"), api::PatchType::merge, patch.json()));
}

// The cluster runs with its new settings, and is kept.
constexpr ErrorReason kNodeNotReady{"NodeNotReady"};

struct StartGoal {
  NodeStage stage;
  Duration limit;
  bool is_first = false;  // the cluster is new, or a new copy
};

Result<StartGoal> start_goal(const UpArguments& requested, bool is_new) {
  SKIFF_TRY(const Duration usual, default_wait());
  bool waits = requested.wait != Duration::zero();
  if (is_new && !requested.wait) {  // the user has yet to install the plugin
    SKIFF_TRY(const auto options, server::parse_server_options(requested.values.server_flags));
    waits = !options.node.cluster.uses_cni();
  }
  const bool is_first = is_new || requested.is_new_copy;
  if (!waits) return StartGoal{NodeStage::registered, usual, is_first};
  return StartGoal{NodeStage::ready, requested.wait.value_or(usual), is_first};
}

// Changes the cluster from the settings `before` to `after`.
Task<Result<void>> reconcile_cluster(Env env, LocalCluster cluster, LocalClusterSettings before,
                                     LocalClusterSettings after, SupervisorStart start,
                                     StartGoal goal) {
  // Fewer nodes and new labels are recorded only after checks that need the API server.
  LocalClusterSettings first = after;
  first.nodes = std::max(before.nodes, after.nodes);
  first.labels = before.labels;
  NodeWaiter waiter(env, cluster);
  SKIFF_CO_CHECK(co_await apply_settings(env, cluster, first, start));
  SKIFF_CO_CHECK(co_await waiter.wait(1, after.nodes, NodeStage::registered, goal.limit));
  const Result<void> ready = co_await waiter.wait(1, after.nodes, goal.stage, goal.limit);
  if (!ready && ready.error().code != Code::timeout) co_return ready;
  client::HttpClient* client = waiter.admin();
  SKIFF_CO_TRY(const LocalClusterSettings running, cluster.settings());
  after.port = running.port;
  after.registry_port = running.registry_port;
  if (after.nodes < first.nodes) {
    SKIFF_CO_CHECK(co_await check_volumes(client, cluster, after));
  }
  SKIFF_CO_CHECK(co_await apply_labels(client, before.labels, after));
  if (after.nodes < first.nodes || after.labels != first.labels) {
    SKIFF_CO_CHECK(co_await apply_settings(env, cluster, after, start));
  }
  for (std::int64_t number = kMaxMachines; number > after.nodes; --number) {
    const std::string name = node_name(number);
    if (!cmdutil::path_exists(cluster.file(name))) continue;
    SKIFF_CO_CHECK(co_await remove_node(env, cluster, client, after.name_of_node(number), name));
  }
  SKIFF_CO_CHECK(co_await add_standard_class(client, after));
  if (after.conventions.context.empty()) {  // scripts for kind publish a registry of their own
    SKIFF_CO_CHECK(co_await publish_registry(client, after.registry_port));
  } else if (goal.is_first) {
    SKIFF_CO_CHECK(co_await add_dns_deployment(env, client, after));
  }
  if (!ready) co_return make_error(Code::timeout, kNodeNotReady, ready.error().message);
  co_return Result<void>();
}

// Returns one line for each feature that is unavailable on this host.
std::string unavailable_features() {
  if (::geteuid() == 0) return "";
  std::string out;
  if (const std::string limits = unenforced_limits(find_delegated_scope()); !limits.empty()) {
    out += "Rootless mode: " + limits + ".\n";
  }
  // See find_id_mappings(): without a range of its own, the cluster has no user but this one.
  if (find_id_mappings().count == 0) {
    out += "Rootless mode: images that switch users, such as nginx, will fail: " +
           subordinate_ids_remedy() + "\n";
  }
  return out;
}

bool has_kubectl() {
  for (const auto& directory : split_nonempty<std::string>(cmdutil::getenv_or_empty("PATH"), ":")) {
    if (::access((directory + "/kubectl").c_str(), X_OK) == 0) return true;
  }
  return false;
}

// Prints how to access the cluster and suggests next steps.
void print_next_steps(std::FILE* out, const LocalCluster& cluster,
                      const LocalClusterSettings& settings) {
  if (in_container_image()) {  // the host's ports and the container's name are unknown
    print_to(out,
             "Kubeconfig: docker cp CONTAINER:{} kubeconfig\n"
             "Ports in the container: API {}, registry {}; skiff ls shows the others.\n",
             settings.contexts.back().kubeconfig, settings.port, settings.registry_port);
    return;
  }
  print_to(out, "{} now uses this cluster (context {} in {}).\n",
           has_kubectl() ? "kubectl" : "kubectl is not installed, but skiff kubectl",
           settings.contexts.back().name, settings.contexts.back().kubeconfig);
  for (const ForwardedAddress& port : cluster.forwarded_addresses()) {
    if (port.name != "ingress:http") continue;
    const std::string number = port.address.substr(port.address.find(':'));
    const bool on_localhost = settings.address == "127.0.0.1" || settings.address == "0.0.0.0";
    print_to(out, "Ingress: http://{}{}    ", on_localhost ? "NAME.localhost" : settings.address,
             number == ":80" ? "" : number);
  }
  print_to(out, "Registry: localhost:{}\n", settings.registry_port);
  for (const ForwardedAddress& port : cluster.forwarded_addresses()) {
    if (port.name != kServiceProxyName) continue;
    print_to(out,
             "Services: http://NAME.NAMESPACE.svc.localhost{}    or: skiff connect -- COMMAND\n",
             port.address.substr(port.address.find(':')));
  }
  if (const auto url = node_api_url(cluster); url && !settings.network.empty())
    print_to(out, "API server for the clusters of the network {}: {}\n", settings.network, *url);
  // The command must mean this cluster in any shell, and sudo drops the environment.
  std::string prefix = cmdutil::sudo_user() ? "sudo " : "";
  if (!cmdutil::getenv_or_empty("SKIFF_CLUSTERS").empty()) {
    prefix += "SKIFF_CLUSTERS=" + cmdutil::shell_word(clusters_directory()) + " ";
  }
  const char* name = cluster.name().c_str();
  print_to(out, "Dashboard: skiff open {}    Demo: skiff tour    Delete: {}skiff down {}\n", name,
           prefix, name);
}

Result<LocalCluster> resolve_cluster(const std::string& name) {
  SKIFF_TRY(const LocalCluster cluster, LocalCluster::named(name));
  SKIFF_CHECK(cluster.exists() ? cluster.become_owner() : Result<void>());
  const auto existing = cmdutil::ClusterSelector{name, "", "", ""}.select();
  if (existing && existing->root_cluster) return existing->root_cluster->needs_sudo();
  return cluster;
}

// Returns the path of a private copy.
Result<std::string> copy_cluster_log(const LocalCluster& cluster) {
  constexpr std::string_view kSuffix = ".log";
  SKIFF_TRY(const std::string text, files::read(cluster.file("log"), 64U << 20U));
  std::error_code ec;
  std::string path =
      fs::temp_directory_path(ec) / fmt::format("skiff-{}-XXXXXX{}", cluster.name(), kSuffix);
  const UniqueFd file(::mkostemps(path.data(), kSuffix.size(), O_CLOEXEC));
  if (file && ::write(file.get(), text.data(), text.size()) == std::ssize(text)) return path;
  return errno_error(errno, "failed to copy it to " + path);
}

// Deletes a new cluster that has failed to start, and adds to `cause` where its log is kept.
Error discard_cluster(const LocalCluster& cluster, Error cause) {
  Result<void> removed = stop_supervisor(cluster, SIGINT);
  if (cause.code != Code::canceled && cmdutil::path_exists(cluster.file("log"))) {
    const Result<std::string> copy = copy_cluster_log(cluster);
    cause.message += "\nThe cluster was not created. Log: " + (copy ? *copy : copy.error().message);
  }
  if (removed) removed = remove_cluster(cluster);
  if (!removed) print_err("warning: {}\n", removed.error().message);
  return cause;
}

// Reverts the settings of a failed command, except for what a running cluster depends on.
Result<void> restore_settings(const LocalCluster& cluster, LocalClusterSettings before) {
  const pid_t supervisor = cluster.supervisor();
  if (supervisor == 0) return cluster.save(before);
  SKIFF_TRY(LocalClusterSettings running, cluster.settings());
  running.allow_host_ports = std::move(before.allow_host_ports);
  running.network = std::move(before.network);
  SKIFF_CHECK(cluster.save(running));
  ::kill(supervisor, SIGHUP);
  return {};
}

Task<void> wait_for_interruption(boost::asio::signal_set* signals) {
  co_await signals->async_wait(boost::asio::use_awaitable);
}

Task<void> store_outcome(Task<Result<void>> work, Result<void>* result) {
  Result<void> done = co_await std::move(work);
  co_await yield();  // a cancelled request must not replace the cause
  *result = std::move(done);
}

// Turns SIGINT, SIGTERM and SIGHUP into a failure of `work`, so that the caller undoes its changes.
Task<Result<void>> unless_interrupted(Env env, Task<Result<void>> work) {
  boost::asio::signal_set signals(env.executor, SIGINT, SIGTERM);
  if (std::signal(SIGHUP, SIG_IGN) != SIG_IGN) signals.add(SIGHUP);  // nohup ignores it
  Result<void> result = Error{Code::canceled, "interrupted"};
  co_await race(store_outcome(std::move(work), &result), wait_for_interruption(&signals));
  co_return result;
}

Task<Result<void>> up(Env env, UpArguments requested, const ClusterLock* held) {
  SKIFF_CO_TRY(const LocalCluster cluster, resolve_cluster(requested.name));
  std::optional<ClusterLock> lock;
  if (held == nullptr) {
    SKIFF_CO_TRY(ClusterLock acquired, ClusterLock::acquire_intact(cluster));
    held = &lock.emplace(std::move(acquired));
  }
  const bool is_new = requested.create && !cluster.exists();
  if (requested.must_be_new && !is_new)
    co_return Error{Code::already_exists, "the cluster \"" + cluster.name() + "\" already exists"};
  if (is_new) SKIFF_CO_CHECK(check_directory_is_unused(cluster));
  if (is_new || requested.is_new_copy) SKIFF_CO_CHECK(disown_named_saves(cluster));
  Result<LocalClusterSettings> wanted = settings_for(cluster, requested);
  if (wanted && cluster.supervisor() == 0) {
    if (const auto usable = require_usable_file_systems(cluster); !usable) wanted = usable.error();
  }
  if (!wanted && requested.is_new_copy) co_return discard_cluster(cluster, wanted.error());
  SKIFF_CO_TRY(LocalClusterSettings settings, std::move(wanted));
  SKIFF_CO_TRY(const StartGoal goal, start_goal(requested, is_new));
  SKIFF_CO_TRY(const LocalClusterSettings before,
               is_new ? Result<LocalClusterSettings>(LocalClusterSettings()) : cluster.settings());
  if (is_new) SKIFF_CO_CHECK(check_context_is_free(settings, requested.kubeconfig));
  if (settings.nodes < before.nodes && !requested.yes) {
    const std::string last =
        settings.nodes + 1 == before.nodes ? "" : " to " + before.name_of_node(before.nodes);
    SKIFF_CO_CHECK(cmdutil::confirm_deletion(before.name_of_node(settings.nodes + 1) + last +
                                             " of the cluster \"" + cluster.name() + "\""));
  }
  SKIFF_CO_CHECK(create_mount_sources(settings));
  SKIFF_CO_CHECK(create_flag_outputs(settings));
  const TimePoint start_time = env.clock->now();
  const SupervisorStart start{
      {requested.given.contains("port"), requested.given.contains("registry-port")}, held};
  const Result<void> ready = co_await unless_interrupted(
      env, reconcile_cluster(env, cluster, before, settings, start, goal));
  const std::string log_line = "\nLog: " + cluster.file("log");
  if (!ready && ready.error().reason != kNodeNotReady) {
    const bool ended = cluster.supervisor() == 0 && ready.error().code != Code::canceled;
    const std::string blocker = ended ? userns_blocker() : "";
    Error cause = blocker.empty() ? ready.error() : Error{Code::forbidden, blocker};
    if (is_new || requested.is_new_copy) co_return discard_cluster(cluster, cause);
    const Result<void> undone = restore_settings(cluster, before);
    if (!undone) print_err("warning: {}\n", undone.error().message);
    if (cause.code == Code::unavailable || cause.code == Code::timeout) cause.message += log_line;
    co_return cause;
  }
  SKIFF_CO_TRY(settings, cluster.settings());  // with the ports that the supervisor has chosen
  const Result<void> merged = merge_kubeconfig(cluster, settings, requested.kubeconfig);
  std::FILE* const out = requested.output;
  const double seconds = std::chrono::duration<double>(env.clock->now() - start_time).count();
  print_to(out, "Cluster \"{}\" is {}: {} node{}, after {:.2f} s.\n", cluster.name(),
           ready && goal.stage == NodeStage::ready ? "ready" : "running", settings.nodes,
           settings.nodes == 1 ? "" : "s", seconds);
  if (goal.stage == NodeStage::registered && !requested.wait)
    print_to(out, "Its nodes become ready once a CNI plugin is installed.\n");
  if (is_new) print_to(out, "{}", unavailable_features());
  for (const std::string& line : range_overlaps(settings)) {
    print_err("warning: {}\n", line);
  }
  if (!merged) {
    print_to(out, "{}\nUse it with: export KUBECONFIG={}\n", merged.error().message,
             cluster.kubeconfig());
  } else {
    print_next_steps(out, cluster, settings);
  }
  if (!ready) co_return unavailable(ready.error().message + log_line);
  co_return Result<void>();
}

}  // namespace

Result<int> bring_up(const UpArguments& requested, const ClusterLock* held) {
  SKIFF_CHECK(cmdutil::run_task([&](Env env) { return up(env, requested, held); }));
  for (const std::string& image : requested.images) {
    using enum commands::ImageSource;
    const auto names = commands::add_images({.cluster = requested.name},
                                            image.starts_with('/') ? archive : engine, image);
    if (!names) return annotate(names.error(), "--images " + image);
    for (const std::string& name : *names) print_to(requested.output, "{}\n", name);
  }
  return 0;
}

Result<int> up_main(cmdutil::CommandLine& line) {
  SKIFF_TRY(const UpArguments requested, parse_up_arguments(line));
  return run_up(requested);
}

}  // namespace skiff::localcluster
