#include "supervisor/supervisor.hpp"

#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include <boost/asio/signal_set.hpp>
#include <csignal>
#include <filesystem>
#include <set>
#include <string>

#include "cluster/environment.hpp"
#include "cluster/image_cache.hpp"
#include "cluster/layer_services.hpp"
#include "cluster/manager.hpp"
#include "cluster/operations.hpp"
#include "egress/cluster_egress.hpp"
#include "images/image_host.hpp"
#include "images/registry.hpp"
#include "network/host_link.hpp"
#include "nodes/node_config.hpp"
#include "nodes/node_settings.hpp"
#include "ports/load_balancers.hpp"
#include "ports/owner_ports.hpp"
#include "ports/port_forwarding.hpp"
#include "ports/service_proxy.hpp"
#include "skiff/api/client/http_client.hpp"
#include "skiff/api/client/kubeconfig.hpp"
#include "skiff/api/wellknown/forwarded_ports.hpp"
#include "skiff/features/localcluster/delegation.hpp"
#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/program.hpp"
#include "skiff/lib/linux/cgroup.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/lib/pki/renewal.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/untrusted_kubeconfig.hpp"
#include "skiff/program/commands/cluster_images.hpp"
#include "skiff/program/daemon/heap_maintenance.hpp"
#include "skiff/program/daemon/process.hpp"
#include "skiff/program/joining/token.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::localcluster {
namespace {

namespace fs = std::filesystem;

constexpr Duration kCollectionInterval = 3s;

using IndexTimes = std::vector<std::filesystem::file_time_type>;

// Changes whenever an image does, so that an idle cluster gets no requests.
IndexTimes image_index_times(const LocalCluster& cluster, const std::set<std::string>& nodes) {
  IndexTimes out;
  for (const std::string& node : nodes) {
    std::error_code ec;
    out.push_back(std::filesystem::last_write_time(cluster.file(node + "/images/index.json"), ec));
  }
  return out;
}

// Removes a local cluster's replaced images once no container uses them. No single kubelet can do
// that, because all nodes use the server's imported images in place. Also trims the image cache.
// Runs until it is cancelled. `running` has the names of the nodes that run. The pointees outlive
// the task.
Task<void> collect_replaced_images(Env env, LocalCluster cluster, client::HttpClient* client,
                                   const std::set<std::string>* running) {
  IndexTimes seen;
  Backoff backoff(kCollectionInterval, 20s);
  for (TimePoint due = TimePoint::max();; co_await env.clock->sleep_for(kCollectionInterval)) {
    if (IndexTimes times = image_index_times(cluster, *running); times != seen) {
      // The delay lets a kubelet that has just resolved the old image create its container.
      seen = std::move(times);
      backoff.reset();
      due = env.clock->now();
      continue;
    }
    if (env.clock->now() < due) continue;
    std::vector<std::string> nodes(running->begin(), running->end());
    std::ranges::sort(nodes, std::greater(), node_number);
    if (const auto settings = cluster.settings()) {
      for (std::string& node : nodes) node = settings->name_of_node(node_number(node));
    }
    const auto kept = co_await env.blocking->run([&] { return images_of_pods(cluster); });
    const Result<commands::PruneResult> pruned = co_await commands::prune_cluster_images(
        client, nodes, commands::PruneScope::replaced, kept);
    const bool trimmed = co_await trim_image_cache(env, cluster);
    due = trimmed && pruned && !pruned->any_in_use ? TimePoint::max()
                                                   : env.clock->now() + backoff.next();
    if (!pruned) {
      log::warn("up", "failed to remove replaced images; retrying", {{"error", pruned.error()}});
      continue;
    }
    for (const runtime::Image& image : pruned->removed) {
      log::info("up", "removed a replaced image", {{"id", image.id}});
    }
  }
}

// Creates the parent cgroup of all the cluster's nodes, so that they can be removed together.
// Returns null if this user cannot create cgroups.
Result<std::unique_ptr<sys::Cgroups>> open_cgroups(const LocalCluster& cluster) {
  sys::System& system = sys::real_system();
  if (::geteuid() != 0) {
    if (!has_delegated_cgroup()) return std::unique_ptr<sys::Cgroups>();
    return sys::make_cgroups(system, "nodes");
  }
  const auto layout = sys::detect_cgroup_layout(system);
  if (!layout && layout.error().code == Code::unavailable) {
    // `ip netns exec` hides these mounts, so recreate them in a private mount namespace.
    if (int r = system.unshare(CLONE_NEWNS); r < 0)
      return errno_error(-r, "failed to create a namespace");
    system.mount("none", "/", nullptr, MS_REC | MS_SLAVE, nullptr);
    SKIFF_CHECK(sys::mount_cgroup_hierarchies(system, cluster.file("cgroup")));
  }
  // Another user's cluster may have the same name, but not the same directory.
  const std::string suffix = pki::sha256_hex(cluster.directory()).substr(0, 8);
  const std::string name = "skiff-up-" + cluster.name() + "-" + suffix;
  // Containers do have the same directory, so each stays below its own cgroup.
  return sys::make_cgroups(system, in_container_image() ? name : "", name);
}

// Creates `group`, and returns the files to which a machine writes "0" to join it.
Result<std::vector<std::string>> create_node_cgroup(sys::Cgroups* cgroups,
                                                    const std::string& group) {
  std::vector<std::string> files;
  if (cgroups == nullptr) return files;
  SKIFF_CHECK(cgroups->create(group));
  const sys::CgroupEntry entry = cgroups->entry(group);
  files = entry.task_files;
  if (!entry.unified_directory.empty()) files.push_back(entry.unified_directory + "/cgroup.procs");
  return files;
}

// Nodes run the executable from the cluster's directory, where their image stores can link to it.
Result<std::string> install_program(const LocalCluster& cluster, const std::string& program) {
  const std::string path = cluster.file("skiff");
  std::error_code ec;
  if (fs::equivalent(program, path, ec)) return path;
  fs::remove(path, ec);
  fs::create_hard_link(program, path, ec);
  if (ec) fs::copy_file(program, path, ec);
  if (ec) return errno_error(ec.value(), "failed to copy " + program + " to " + path);
  return path;
}

Result<client::ClusterAccess> read_server_access(const LocalCluster& cluster) {
  const std::string path = cluster.kubeconfig();
  SKIFF_TRY(const auto config, client::Kubeconfig::load(client::KubeconfigFiles::named(path)));
  SKIFF_CHECK(cmdutil::check_untrusted_kubeconfig(config.merged(), path));
  return config.access("");
}

class Supervisor {
 public:
  Supervisor(asio::io_context& io, LocalCluster cluster, LocalClusterSettings settings,
             PortChoice choice, HostPorts host_ports, std::string program, InitProcess init,
             sys::Cgroups* cgroups, int reservation)
      : cluster_(std::move(cluster)),
        settings_(std::move(settings)),
        choice_(choice),
        host_ports_(std::move(host_ports)),
        program_(std::move(program)),
        cgroups_(cgroups),
        reservation_(reservation),
        blocking_(1),
        env_{io.get_executor(), &clock_, &random_, &metrics_, &blocking_},
        init_client_(env_, init, [this](const std::string& name) { on_machine_exit(name); }),
        images_(env_, cluster_, settings_, init_client_),
        service_proxy_(env_, init_client_, static_cast<uid_t>(settings_.user)),
        tasks_(env_.executor),
        changed_(env_.executor) {}

  Task<void> run(int* exit_code) {
    const Result<void> started = co_await start();
    if (!started) {
      print_err("skiff: {}\n", started.error().message);
      *exit_code = 1;
    }
    while (started && !exiting_) co_await changed_.wait();
    service_proxy_.close();
    co_await tasks_.cancel_and_join();
    balancers_.reset();
    if (ports_) co_await ports_->stop();
    if (shutting_down_) ::unlink(cluster_.file("ports").c_str());
    ::kill(init_client_.pid(), SIGKILL);  // a pull may be waiting for a process in the cluster
    co_await images_.stop();
    if (registry_) co_await registry_->stop();
    if (egress_) co_await egress_->stop();
  }

 private:
  Task<Result<void>> start() {
    SKIFF_CO_CHECK(co_await init_client_.start(tasks_));
    link_to_host();
    ports_ = std::make_unique<PortForwarder>(env_, init_client_, host_ports_, settings_.address,
                                             cluster_.file("ports"));
    SKIFF_CO_CHECK(open_ports());  // chooses the registry's port
    egress_ = std::make_unique<ClusterEgress>(env_, init_client_, *ports_, settings_,
                                              UniqueFd(::fcntl(reservation_, F_DUPFD_CLOEXEC, 0)));
    SKIFF_CO_CHECK(start_forwarding());
    SKIFF_CO_CHECK(update_node_resolv_conf(cluster_, settings_));
    tasks_.spawn("search domains", follow_search_domains());
    SKIFF_CO_CHECK(images_.listen());
    if (settings_.image_cache) {
      SKIFF_CO_TRY(CacheWatch watch, CacheWatch::open(cluster_));
      tasks_.spawn("image cache", follow_cache(std::move(watch)));
    }
    SKIFF_CO_CHECK(start_servers(1));
    tasks_.spawn("nodes", manage_nodes());
    tasks_.spawn("signals", wait_for_signals());
    tasks_.spawn("memory trimming", daemon::trim_memory(&clock_));
    co_return Result<void>();
  }

  void link_to_host() {
    if (::geteuid() != 0) return;
    auto link = HostLink::create(init_client_.pid());
    if (link) host_link_ = std::move(*link);
    if (link) return;
    log::warn("up", "failed to connect the host to the cluster's network; using loopback addresses",
              {{"error", link.error()}});
  }

  HostAccess host_access() const { return host_link_ ? HostAccess::routed : HostAccess::loopback; }

  void start_load_balancers() {
    const auto options = server::parse_server_options(settings_.server_flags);
    if (options && options->node.disabled("servicelb")) return;
    balancers_ = std::make_unique<LoadBalancers>(env_, *client_, init_client_, *ports_, settings_,
                                                 host_access());
    balancers_->start(tasks_);
  }

  Result<void> open_ports() {
    const std::pair wanted(settings_.port, settings_.registry_port);
    registry_ = std::make_unique<LocalRegistry>(env_, cluster_.file("registry"),
                                                static_cast<uid_t>(settings_.user));
    SKIFF_CHECK(open_port(settings_.registry_port, choice_.fixed_registry_port,
                          [this](std::uint16_t port) -> Result<void> {
                            if (choice_.fixed_port && port == settings_.port)
                              return bad_request("--port and --registry-port must differ");
                            return registry_->listen(owner_ports_address(settings_), port);
                          }));
    SKIFF_CHECK(open_port(settings_.port, choice_.fixed_port,
                          [this](std::uint16_t port) { return ports_->open_api_port(port); }));
    if (wanted == std::pair(settings_.port, settings_.registry_port)) return {};
    return cluster_.save(settings_);
  }

  Result<void> start_forwarding() {
    const ClusterPort wanted{ServiceProxy::kFirstPort, false};
    SKIFF_TRY(HostSockets sockets,
              host_ports_.open(owner_ports_address(settings_), wanted, "services"));
    const std::string address = fmt::format("127.0.0.1:{}", sockets.port);
    service_proxy_.listen(std::move(sockets));
    return ports_->start(settings_, address);
  }

  // They change with the host's network, for example when a VPN connects.
  Task<void> follow_search_domains() {
    for (;;) {
      co_await clock_.sleep_for(3s);
      const Result<void> updated = update_node_resolv_conf(cluster_, settings_);
      if (!updated)
        log::warn("up", "failed to update search domains", {{"error", updated.error()}});
    }
  }

  // Containers have lost their files with the cache, and nodes their mounts of it. A node that
  // starts finds out which images are gone.
  Task<void> follow_cache(CacheWatch watch) {
    for (;; co_await clock_.sleep_for(kCollectionInterval)) {
      if (shutting_down_ || !watch.is_lost()) continue;
      auto renewed = co_await blocking_.run([this] { return CacheWatch::open(cluster_); });
      if (!renewed) {
        log::warn("up", "failed to create the image cache", {{"error", renewed.error()}});
        continue;
      }
      log::warn("up", "the image cache was deleted; restarting the nodes");
      watch = std::move(*renewed);
      restarting_ = running_;
      for (const std::string& name : restarting_) (void)init_client_.stop_machine(name);
      while (!restarting_.empty()) co_await changed_.wait();
      if (const Result<void> started = start_servers(1); !started) {
        print_err("skiff: {}\n", started.error().message);
        request_exit();
      }
      settings_changed_ = true;  // starts the agents
      changed_.notify_all();
    }
  }

  // Until the cluster has run, `setting` is only where the search for a port starts.
  Result<void> open_port(std::int64_t& setting, bool fixed,
                         const std::function<Result<void>(std::uint16_t)>& listen) {
    const auto wanted = static_cast<std::uint16_t>(setting);
    if (fixed) return listen(wanted);
    if (cluster_.read_kubeconfig() && listen(wanted)) return {};
    return host_ports_.open_free({wanted, false}, [&](std::uint16_t port) {
      setting = port;
      return listen(port);
    });
  }

  Result<void> start_machine(int number, const std::vector<std::string>& flags) {
    const std::string name = node_name(number);
    SKIFF_TRY(const auto cgroup_files, create_node_cgroup(cgroups_, name));
    if (const NodeSize size = size_of_node(settings_, number);
        cgroups_ != nullptr && !size.empty()) {
      SKIFF_CHECK(cgroups_->set_limits(name, node_limits(size, cgroups_->layout())));
    }
    const Result<runtime::LocalNodeSettings> images = images_.add_node(settings_, number);
    const Result<std::string> config =
        images ? write_node_config(cluster_, settings_, number, *images, host_access())
               : images.error();
    if (!config) {
      const Code code = config.error().code;
      if (number == 1 || (code != Code::bad_request && code != Code::not_found))
        return config.error();
      // No retry mends the user's files. NodeWaiter reads these lines, as those of a failed node.
      print_err("skiff: {}\n", config.error().message);
      log::warn("up", "node process exited", {{"node", name}});
      return {};
    }
    std::vector<std::string> fields = {fmt::to_string(number), name, cluster_.directory()};
    fields.insert(fields.end(), cgroup_files.begin(), cgroup_files.end());
    fields.emplace_back("");
    fields.insert(fields.end(), {program_, number <= settings_.servers() ? "server" : "agent",
                                 "--data-dir", cluster_.file(name), "--node-name",
                                 settings_.name_of_node(number), "--config", *config});
    fields.insert(fields.end(), flags.begin(), flags.end());
    SKIFF_CHECK(init_client_.start_machine(fields));
    running_.insert(name);
    return {};
  }

  // All at once, because none is ready without a quorum.
  Result<void> start_servers(int first) {
    for (int n = first; n <= settings_.servers() && !shutting_down_; ++n) {
      if (running_.contains(node_name(n))) continue;
      if (contains(settings_.stopped_nodes, settings_.name_of_node(n))) continue;
      SKIFF_TRY(const auto arguments, server_arguments(cluster_, settings_, n, random_));
      SKIFF_CHECK(start_machine(n, arguments));
    }
    return {};
  }

  // Starts the configured agents that are not running.
  Task<Result<void>> start_agents() {
    SKIFF_CO_CHECK(start_servers(2));
    std::string token;
    for (int n = 2; n <= settings_.nodes; ++n) {
      if (running_.contains(node_name(n))) continue;
      if (contains(settings_.stopped_nodes, settings_.name_of_node(n))) continue;
      if (token.empty()) {
        SKIFF_CO_TRY(token, co_await make_token());
        // Every local user can read a command line.
        SKIFF_CO_CHECK(files::write_private(cluster_.file("join-token"), token));
      }
      if (shutting_down_) break;
      const std::string server = "https://" + join_host_port(machine_address(1), settings_.port);
      SKIFF_CO_CHECK(
          start_machine(n, {"--server", server, "--token-file", cluster_.file("join-token")}));
    }
    co_return Result<void>();
  }

  Task<Result<std::string>> make_token() {
    SKIFF_CO_TRY(const std::string ca_id, pki::authority_id(client_->access().tls.ca_pem));
    const joining::JoinToken token = joining::make_join_token(random_, ca_id);
    api::Value secret =
        joining::token_secret(token, clock_.wall() + 1h, "skiff up", joining::JoinRole::agent);
    client::Ref ref = client::resources::kSecrets.in("kube-system");
    SKIFF_CO_CHECK(co_await client_->create(std::move(ref), std::move(secret)));
    co_return token.to_string();
  }

  // Waits until the API server responds.
  Task<void> connect() {
    constexpr Duration kPollInterval = 20ms;
    for (;; co_await clock_.sleep_for(kPollInterval)) {
      auto access = co_await blocking_.run([this] { return read_server_access(cluster_); });
      if (!access) continue;
      client_ = std::make_unique<client::HttpClient>(env_, std::move(*access), "skiff-supervisor");
      const auto response = co_await client_->request({.url = "/readyz"});
      if (response && response->status == 200) co_return;
    }
  }

  Task<void> manage_nodes() {
    co_await connect();
    if (exiting_) co_return;  // tasks that start now would not be cancelled
    service_proxy_.start(tasks_, *client_);
    images_.start(*client_);
    watch_nodes();
    start_load_balancers();
    tasks_.spawn("images", collect_replaced_images(env_, cluster_, client_.get(), &running_));
    for (Backoff backoff(100ms, 10s);;) {
      ports_->watch(*client_, settings_);
      for (const std::string& name : running_) {
        if (node_number(name) > settings_.nodes) (void)init_client_.stop_machine(name);
      }
      const Result<void> started = co_await start_agents();
      if (!started) {  // for example, while several servers elect a leader
        log::error("up", "failed to start node; retrying", {{"error", started.error()}});
        co_await clock_.sleep_for(backoff.next());
        continue;
      }
      backoff.reset();
      while (!settings_changed_) co_await changed_.wait();
      settings_changed_ = false;
    }
  }

  // A kubelet registers its deleted Node again, but without what others have added to it.
  void watch_nodes() {
    client::ListOptions options;
    options.label_selector = wellknown::kLocalCluster;
    nodes_ = std::make_unique<client::Informer>(env_, *client_, client::resources::kNodes, options);
    nodes_->add_handler([this](const client::ObjectPtr&, const client::ObjectPtr& node) {
      if (!node) return;
      if (settings_.number_of_node(node->name()) == 1) ports_->follow_ingress_proxy(node->root());
      const std::string earlier = std::exchange(node_uids_[node->name()], node->uid());
      if (earlier.empty() || earlier == node->uid() || exiting_) return;
      ports_->annotate_again();
      tasks_.spawn("node labels", restore_labels(env_, cluster_, client_.get(), node->name()));
    });
    nodes_->start(tasks_);
  }

  void on_machine_exit(const std::string& name) {
    running_.erase(name);
    if (shutting_down_ && !name.empty() && !running_.empty()) return;
    if (shutting_down_) return request_exit();
    if (restarting_.erase(name) != 0) return changed_.notify_all();
    if (!name.empty()) log::warn("up", "node process exited", {{"node", name}});
    if (name.empty() || name == node_name(1))
      request_exit();  // without its server there is no cluster
  }

  void request_exit() {
    exiting_ = true;
    changed_.notify_all();
  }

  // Pods get the grace period of a node shutdown. The supervisor ends with the last node.
  Task<void> shut_down() {
    if (init_client_.shut_down_machines()) co_await clock_.sleep_for(shutdown_timeout());
    request_exit();
  }

  // SIGHUP applies changed settings, SIGTERM or SIGURG shuts the nodes down, and SIGINT kills them.
  Task<void> wait_for_signals() {
    asio::signal_set signals(env_.executor, SIGINT, SIGTERM, SIGHUP);
    signals.add(SIGURG);  // see find_delegated_scope()
    release_inherited_lock();
    for (;;) {
      const int number = co_await signals.async_wait(asio::use_awaitable);
      if (const auto reloaded = cluster_.settings(); number == SIGHUP && reloaded) {
        settings_.nodes = reloaded->nodes;
        settings_.node_sizes = reloaded->node_sizes;
        settings_.node_settings = reloaded->node_settings;
        settings_.stopped_nodes = reloaded->stopped_nodes;
        egress_->update(*reloaded);
        settings_changed_ = true;
      }
      if (number == SIGINT) exiting_ = shutting_down_ = true;
      if ((number == SIGTERM || number == SIGURG) && !std::exchange(shutting_down_, true))
        tasks_.spawn("shutdown", shut_down());
      changed_.notify_all();
    }
  }

  LocalCluster cluster_;
  LocalClusterSettings settings_;
  PortChoice choice_;
  HostPorts host_ports_;
  std::string program_;
  sys::Cgroups* cgroups_;
  int reservation_;  // from claim_network(); it must outlast the namespaces
  RealClock clock_;
  SystemRandom random_;
  metrics::Registry metrics_;
  BlockingPool blocking_;
  Env env_;
  InitClient init_client_;
  std::unique_ptr<HostLink> host_link_;
  ImageHost images_;
  std::unique_ptr<client::HttpClient> client_;
  std::unique_ptr<ClusterEgress> egress_;
  std::unique_ptr<PortForwarder> ports_;
  std::unique_ptr<LoadBalancers> balancers_;
  std::unique_ptr<LocalRegistry> registry_;
  std::unique_ptr<client::Informer> nodes_;
  std::map<std::string, std::string> node_uids_;  // by name, also of deleted Nodes
  ServiceProxy service_proxy_;
  TaskGroup tasks_;
  Signal changed_;
  std::set<std::string> running_;
  std::set<std::string> restarting_;  // those of `running_` that follow_cache() has killed
  bool shutting_down_ = false;
  bool settings_changed_ = false;
  bool exiting_ = false;
};

Result<int> run_supervisor(const LocalCluster& cluster, const std::string& executable,
                           PortChoice choice, std::vector<std::string> clusters,
                           UniqueFd environment) {
  SKIFF_CHECK(cluster.acquire_lock());
  SKIFF_TRY(const std::string program, install_program(cluster, executable));
  SKIFF_TRY(const LocalClusterSettings settings, cluster.settings());
  SKIFF_TRY(const auto cgroups, open_cgroups(cluster));
  SKIFF_TRY(const UniqueFd network_lock, claim_network(cluster, settings, clusters));
  // This forks, so it must precede the first thread.
  SKIFF_TRY(const InitProcess init, start_init(find_id_mappings()));
  SKIFF_CHECK(adopt_environment(std::move(environment)));
  int exit_code = 0;
  {
    asio::io_context io(1);
    Supervisor supervisor(io, cluster, settings, choice, HostPorts(cluster, std::move(clusters)),
                          program, init, cgroups.get(), network_lock.get());
    run_to_completion(io, supervisor.run(&exit_code));
  }  // all processes in the namespaces have exited
  if (cgroups) {
    Result<void> removed = cgroups->kill("");
    if (removed) removed = cgroups->remove("");
    if (!removed) log::warn("up", "failed to remove cgroups", {{"error", removed.error()}});
  }
  return exit_code;
}

}  // namespace

void release_inherited_lock() {
  const UniqueFd null(::open("/dev/null", O_RDONLY | O_CLOEXEC));
  if (::dup2(null.get(), STDIN_FILENO) < 0) ::close(STDIN_FILENO);
}

Result<int> supervisor_main(cmdutil::CommandLine& line) {
  PortChoice choice;
  line.add("fixed-port", &choice.fixed_port, "", "");
  line.add("fixed-registry-port", &choice.fixed_registry_port, "", "");
  std::int64_t environment = -1;
  line.add("environment", &environment, "FD", "");
  line.set_name("skiff");
  line.allow_empty_arguments();  // values of server flags
  SKIFF_TRY(const auto words,
            line.parse("skiff up starts this process.\n", {3, cmdutil::CommandLine::kUnlimited}));
  daemon::raise_file_limit();
  ::umask(022);
  return run_supervisor(LocalCluster::at(words[0]), words[1], choice,
                        {words.begin() + 2, words.end()}, UniqueFd(static_cast<int>(environment)));
}

}  // namespace skiff::localcluster
