#include "skiff/program/agent/agent.hpp"

#include <algorithm>
#include <boost/asio/signal_set.hpp>
#include <filesystem>

#include "kubeconfig_connection.hpp"
#include "skiff/api/client/http_client.hpp"
#include "skiff/api/emulation.hpp"
#include "skiff/api/views/server.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/node/kubelet/pod_logs.hpp"
#include "skiff/program/agent/addresses.hpp"
#include "skiff/program/agent/offline_cache.hpp"
#include "skiff/program/agent/server_connection.hpp"
#include "skiff/program/agent/worker.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/data_dir_lock.hpp"
#include "skiff/program/daemon/data_ownership.hpp"
#include "skiff/program/daemon/heap_maintenance.hpp"
#include "skiff/program/daemon/process.hpp"
#include "skiff/program/daemon/process_metrics.hpp"
#include "skiff/program/daemon/protected_files.hpp"
#include "skiff/program/daemon/proxy_environment.hpp"
#include "skiff/program/daemon/root_keyring.hpp"
#include "skiff/program/daemon/scrubber.hpp"
#include "skiff/program/daemon/shutdown.hpp"
#include "skiff/program/daemon/start_error.hpp"
#include "skiff/program/daemon/supervision.hpp"
#include "skiff/program/daemon/zpages.hpp"
#include "skiff/program/joining/credentials.hpp"

namespace skiff::agent {
namespace {

constexpr Duration kReleaseCheckInterval = 60s;

Task<Result<api::Release>> request_release(client::HttpClient* client) {
  SKIFF_CO_TRY(const http::ClientResponse response,
               co_await client->request({.url = "/version", .timeout = 10s}));
  SKIFF_CO_TRY(const api::Value document, api::parse_json(response.body));
  const api::serverversion::Info version(document);
  // The gitVersion of a kube-apiserver is that of its binary, whatever it emulates.
  const auto& emulated = version.emulation_minor();
  co_return api::release_of(emulated.empty() ? version.git_version() : "1." + emulated);
}

// An agent behaves as the Kubernetes release of its cluster, and reports that as its kubelet's
// version: a kubelet must not be newer than the API server.
// Asks the API server for its version every minute, and emulates the nearest supported release.
// Runs until it is cancelled; `client` outlives it.
Task<void> follow_cluster_release(Env env, client::HttpClient* client) {
  for (Backoff backoff(1s, kReleaseCheckInterval);;) {
    const Result<api::Release> cluster_release = co_await request_release(client);
    if (cluster_release) {
      api::Emulation nearest;
      nearest.release = std::clamp(*cluster_release, api::kOldestRelease, api::kNewestRelease);
      if (nearest.release != api::release() && api::emulate(nearest)) {
        log::info("agent", "following the cluster's Kubernetes version",
                  {{"version", nearest.release.text()}});
      }
    }
    co_await env.clock->sleep_for(cluster_release ? kReleaseCheckInterval : backoff.next());
  }
}

std::string any_host_address() {
  const std::string v4 = host_address("skiff0");
  return v4.empty() ? host_address("skiff0", true) : v4;
}

class Agent {
 public:
  Agent(asio::io_context& io, const AgentOptions& options)
      : options_(options),
        node_(options.node),
        urls_(options.servers),
        blocking_(3),
        supervision_({io.get_executor(), &clock_, &random_, &metrics_, &blocking_}, node_.data_dir,
                     node_.node_name),
        env_(supervision_.env()),
        tasks_(env_.executor) {
    daemon::publish_process_metrics(metrics_);
  }

  Task<void> run(int* exit_code) {
    asio::signal_set signals(env_.executor, SIGINT, SIGTERM);
    // Joining waits for as long as no server is reachable.
    const auto started = co_await race_for(start(), wait_for_stop(&signals, exit_code));
    if (started) daemon::report_start(node_.data_dir, protected_files_.explain(*started));
    if (started && !*started) {
      *exit_code = 1;
    } else if (started) {
      for (const auto& feature : node_.features) {
        feature->on_ready(node_);
        feature->start_after_ready(env_, node_, tasks_);
      }
      log::info("agent", "node joined the cluster",
                {{"node", node_.node_name},
                 {"server", connection_ ? connection_->server() : urls_.front()}});
      co_await (node_ip_detected_
                    ? race(watch_address(exit_code), wait_for_stop(&signals, exit_code))
                    : wait_for_stop(&signals, exit_code));
      log::info("agent", "stopping");
    }
    if (*exit_code == daemon::kRestartExitCode) signals.clear();  // a signal now ends the process
    supervision_.stop_restarting();
    if (worker_) co_await worker_->kill_pods_on_host_shutdown();
    asio::steady_timer timeout(env_.executor);
    daemon::exit_if_stuck(&timeout, [this] { return exits_.waiting_for(); });
    co_await exits_.unwind();
    timeout.cancel();
  }

 private:
  static Task<void> wait_for(asio::signal_set* signals) {
    co_await signals->async_wait(asio::use_awaitable);
  }

  Task<void> restart_for_retry(int* exit_code) {
    co_await supervision_.wait_for_retry();
    *exit_code = daemon::kRestartExitCode;
  }

  Task<void> wait_for_stop(asio::signal_set* signals, int* exit_code) {
    return race(wait_for(signals), restart_for_retry(exit_code));
  }

  // Watches for a node IP change, which invalidates the certificate, routes and statuses.
  Task<void> watch_address(int* exit_code) {
    if (node_.node_ip() == "127.0.0.1") {  // the machine had no link at startup
      while (any_host_address().empty()) co_await clock_.sleep_for(3s);
    } else {
      co_await race(
          wait_for_address_loss(env_, node_.node_ip(), "skiff0", false),
          wait_for_source_change(env_, node_.node_ip(), urls_, addresses_.server_addresses));
    }
    log::info("agent", "node IP address changed; restarting", {{"old_address", node_.node_ip()}});
    *exit_code = daemon::kRestartExitCode;
  }

  Task<Result<void>> start() {
    // A failing command is reported before the node joins. A generated key needs the lock first.
    if (!options_.encryption_keys_command.empty()) SKIFF_CO_CHECK(read_root_keys());
    SKIFF_CO_CHECK(daemon::claim_data_dir(node_.data_dir));
    SKIFF_CO_TRY(data_lock_, co_await daemon::lock_data_dir(env_.clock, node_.data_dir));
    daemon::free_space_if_full(node_.data_dir, kubelet::remove_rotated_logs);
    protected_files_.repair_at_start();
    scrubber_ = &exits_.make<daemon::Scrubber>(env_, node_, Feature::Role::agent, supervision_);
    exits_.defer_task("the scrubber", [this] { return scrubber_->finish(); });
    const bool has_servers = options_.kubeconfig.file.empty();
    SKIFF_CO_CHECK(co_await (has_servers ? start_with_servers() : start_with_kubeconfig()));
    start_scrubber();
    supervise(env_, "disk-reserve", tasks_, [this](TaskGroup& group) {
      group.spawn("disk reserve", daemon::restore_reserve(env_, node_.data_dir));
    });
    supervise(env_, "memory-trimming", tasks_, [this](TaskGroup& group) {
      group.spawn("trim memory", daemon::trim_memory(&clock_));
    });
    co_return Result<void>();
  }

  void start_scrubber() {
    protected_files_.adopt_after_start();
    scrubber_->add(protected_files_.row());
    worker_->add_scrubbed_files(*scrubber_);
    if (cache_) scrubber_->add(cache_->scrubbed_files());
    worker_->problems().add_list([this](auto& list) { scrubber_->append_warnings(list); });
    supervise(env_, "scrubber", tasks_,
              [this](TaskGroup& group) { group.spawn("scrubber", scrubber_->run()); });
  }

  Task<Result<void>> start_with_servers() {
    addresses_.server_addresses = co_await resolve_servers(env_, urls_);
    choose_node_ip();
    // Whether the cluster has both families is known after joining; the certificate has to name all
    // addresses before.
    add_node_ip(node_.ips, host_address("skiff0", !node_.ips.front().v6));
    connection_ = &exits_.make<ServerConnection>(env_, clock_, node_, urls_, options_.token);
    SKIFF_CO_CHECK(co_await connection_->open());
    SKIFF_CO_CHECK(apply_settings());
    SKIFF_CO_CHECK(open_offline_cache());
    // Every agent caches what the pod network needs, so that static pods start without a server.
    client::Client* pods_client = &connection_->client();
    if (options_.worker.kubelet.autonomous) pods_client = &cache_->client();
    worker_ = &exits_.make<Worker>(env_, exits_, node_, worker_options(), addresses_, *pods_client,
                                   &cache_->client());
    worker_->problems().add_source([this] { return cache_->problem(); });
    SKIFF_CO_CHECK(co_await start_worker());
    connection_->start(tasks_, node_.cluster.cluster_cidr,
                       [this] { worker_->set_identity(worker_identity()); });
    co_return Result<void>();
  }

  Task<Result<void>> start_with_kubeconfig() {
    kubeconfig_ = &exits_.make<KubeconfigConnection>(env_, node_, options_.kubeconfig);
    SKIFF_CO_TRY(urls_.emplace_back(), co_await kubeconfig_->load());
    addresses_.server_addresses = co_await resolve_servers(env_, urls_);
    choose_node_ip();
    if (std::ranges::any_of(node_.ips, &netlink::IpAddress::v6)) node_.listen_on_ipv6();
    daemon::exempt_cluster_from_proxy(node_);
    SKIFF_CO_CHECK(co_await kubeconfig_->open());
    addresses_.cluster_dns = kubeconfig_->cluster_dns();
    worker_ = &exits_.make<Worker>(env_, exits_, node_, worker_options(), addresses_,
                                   kubeconfig_->client());
    worker_->problems().add_source([this] { return kubeconfig_->problem(); });
    SKIFF_CO_CHECK(co_await start_worker());
    kubeconfig_->start(tasks_, [this] { worker_->set_identity(worker_identity()); });
    co_return Result<void>();
  }

  Task<Result<void>> start_worker() {
    client::HttpClient& client = kubeconfig_ ? kubeconfig_->client() : connection_->client();
    exits_.defer_join("the connection to the cluster", tasks_);
    supervision_.begin_run();
    supervision_.start(tasks_, client, true);
    while (supervision_.is_api_only()) co_await clock_.sleep_for(1h);  // until run() ends this
    if (cache_) cache_->start(tasks_);
    supervise(env_, "cluster-release", tasks_, [this, &client](TaskGroup& group) {
      group.spawn("cluster release", follow_cluster_release(env_, &client));
    });
    SKIFF_CO_CHECK(co_await worker_->make(worker_identity()));
    // A server reports its own failed components directly.
    worker_->problems().add_source([this]() -> NodeProblems::Problem {
      const Result<void> running = supervision_.check();
      return {running ? "" : running.error().message, "that node's log names the cause"};
    });
    co_return co_await worker_->start(tasks_);
  }

  Result<void> read_root_keys() {
    SKIFF_TRY(keyring_,
              daemon::RootKeyring::open(node_.data_dir, "", options_.encryption_keys_command));
    return {};
  }

  Result<void> open_offline_cache() {
    if (const Result<void> read = keyring_ ? Result<void>() : read_root_keys(); !read) {
      log::warn("agent", "replacing the key of the offline cache", {{"error", read.error()}});
      SKIFF_CHECK(daemon::remove_protected(node_.data_dir + "/pki/encryption.keys", read.error()));
      SKIFF_CHECK(read_root_keys());
    }
    SKIFF_TRY(const auto keys, keyring_->get_or_generate_root_keys(random_));
    const CachedPods pods =
        options_.worker.kubelet.autonomous ? CachedPods::autonomous : CachedPods::for_network;
    cache_ = &exits_.make<OfflineCache>(
        env_, connection_->client(), daemon::RootKeyring(keys, keyring_->origin()),
        OfflineCache::Options{node_.data_dir, node_.node_name, pods});
    exits_.defer_task("the offline cache", [this] { return cache_->flush(); });
    return {};
  }

  void choose_node_ip() {
    daemon::Addresses& ips = node_.ips;
    node_ip_detected_ = ips.empty();
    for (const netlink::IpAddress& server : addresses_.server_addresses) {
      if (server.loopback()) continue;  // other machines could not reach that source address
      if (ips.empty()) add_node_ip(ips, source_address_for(server.to_string()));
    }
    if (ips.empty()) add_node_ip(ips, any_host_address());
    if (ips.empty()) add_node_ip(ips, "127.0.0.1");
  }

  // Adopts the servers' network settings.
  Result<void> apply_settings() {
    const api::Value& settings = connection_->identity().settings;
    SKIFF_CHECK(node_.cluster.adopt(settings));
    for (const std::string_view component : split_nonempty(settings["disable"].as_string(), ",")) {
      node_.disable.emplace_back(component);
    }
    daemon::exempt_cluster_from_proxy(node_);
    if (node_.cluster.cluster_cidr.of(node_.ips.back().v6) == nullptr) node_.ips.resize(1);
    if (node_.cluster.uses_ipv6()) node_.listen_on_ipv6();
    return {};
  }

  WorkerOptions worker_options() const {
    WorkerOptions out = options_.worker;
    out.kubelet.has_offline_cache = out.kubelet.autonomous;
    out.kubelet.zpages =
        std::make_shared<daemon::ZPages>(&clock_, daemon::ZPages::Component::kubelet, [this] {
          AgentOptions shown = options_;
          shown.node = node_;
          return daemon::flags_of(shown).values();
        });
    return out;
  }

  joining::KubeletIdentity worker_identity() const {
    if (kubeconfig_) return kubeconfig_->identity();
    const auto& node = connection_->identity();
    return {node.ca_pem, node.serving, node.client};
  }

  UniqueFd data_lock_;
  const AgentOptions& options_;
  daemon::NodeOptions node_;       // with the detected addresses and the cluster's settings
  std::vector<std::string> urls_;  // of --server, or that in --kubeconfig
  bool node_ip_detected_ = false;  // the node IP was autodetected
  RealClock machine_clock_;
  OffsetClock clock_{machine_clock_};
  SystemRandom random_;
  metrics::Registry metrics_;
  BlockingPool blocking_;
  daemon::Supervision supervision_;
  Env env_;
  TaskGroup tasks_;
  WorkerAddresses addresses_;
  std::optional<daemon::RootKeyring> keyring_;
  daemon::ProtectedFiles protected_files_{env_, node_.data_dir,
                                          !options_.encryption_keys_command.empty()};
  daemon::ExitStack exits_;  // owns the following
  daemon::Scrubber* scrubber_ = nullptr;
  ServerConnection* connection_ = nullptr;
  KubeconfigConnection* kubeconfig_ = nullptr;  // used in place of connection_
  OfflineCache* cache_ = nullptr;
  Worker* worker_ = nullptr;
};

}  // namespace

int run_agent(AgentOptions options) {
  log::set_level(options.process.log_level);
  const Result<void> loaded = options.worker.load_files(options.node);
  if (loaded) return daemon::run_process<Agent>(options.node.data_dir, options);
  daemon::report_start(options.node.data_dir, loaded);
  return 1;
}

}  // namespace skiff::agent
