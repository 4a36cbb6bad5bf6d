#include "skiff/program/server/server.hpp"

#include <unistd.h>

#include <boost/asio/signal_set.hpp>
#include <csignal>

#include "connection_threads.hpp"
#include "datastore_scrubbing.hpp"
#include "kubeconfigs.hpp"
#include "leader.hpp"
#include "own_node.hpp"
#include "served_api.hpp"
#include "skiff/controlplane/registry/direct_client.hpp"
#include "skiff/lib/base/log_queue.hpp"
#include "skiff/lib/base/loop_latency.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/node/kubelet/pod_logs.hpp"
#include "skiff/program/agent/addresses.hpp"
#include "skiff/program/agent/cleanup.hpp"
#include "skiff/program/agent/node_runtime.hpp"
#include "skiff/program/agent/worker.hpp"
#include "skiff/program/cmdutil/kubeconfig_file.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/data_dir_lock.hpp"
#include "skiff/program/daemon/data_ownership.hpp"
#include "skiff/program/daemon/heap_maintenance.hpp"
#include "skiff/program/daemon/process.hpp"
#include "skiff/program/daemon/process_metrics.hpp"
#include "skiff/program/daemon/protected_files.hpp"
#include "skiff/program/daemon/proxy_environment.hpp"
#include "skiff/program/daemon/shutdown.hpp"
#include "skiff/program/daemon/start_error.hpp"
#include "skiff/program/daemon/supervision.hpp"
#include "skiff/program/joining/credentials.hpp"
#include "skiff/program/membership/ca_renewal.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "skiff/program/membership/cluster_version.hpp"
#include "skiff/program/membership/key_files.hpp"
#include "skiff/program/membership/kubernetes_release.hpp"
#include "skiff/program/server/options.hpp"
#include "skiff/storage/store/format.hpp"
#include "tls_options.hpp"

namespace skiff::server {
namespace {

constexpr Duration kDatabaseRetryDelay = 30s;
// A start that takes longer may be waiting for other servers, for any time.
constexpr Duration kSlowStart = 5s;

struct HostChoices {
  agent::WorkerAddresses addresses;
  bool ipv6_only = false;  // see agent::choose_ip_family()
};

agent::WorkerAddresses choose_node_ips(daemon::NodeOptions& node) {
  const netlink::Ranges& pods = node.cluster.cluster_cidr;
  daemon::Addresses& ips = node.ips;
  agent::WorkerAddresses out;
  out.node_ip_detected = ips.empty() && node.runs_pod_network();
  if (ips.empty()) agent::add_node_ip(ips, agent::host_address("skiff0", pods.list[0].address.v6));
  if (!ips.empty()) {
    if (pods.of(!ips[0].v6)) agent::add_node_ip(ips, agent::host_address("skiff0", !ips[0].v6));
  } else if (!node.runs_pod_network() || node.cluster.uses_cni()) {
    agent::add_node_ip(ips, "127.0.0.1");
  } else {
    // A machine without a link uses the pod bridge's address, which it and its pods can reach.
    for (const netlink::Prefix& range : pods.list) ips.push_back(netlink::nth_address(range, 1));
    out.node_addresses = ips;
  }
  return out;
}

// What a server decides and checks before it writes to its data directory. Once that holds a node,
// other commands act on it. Errors are one line for the user.
// Loads the files of `options`, and fills in what the flags leave to this machine. The options must
// neither change nor move afterwards. Blocks.
Result<HostChoices> prepare_start(ServerOptions& options) {
  daemon::NodeOptions& node = options.node;
  const membership::Options& state = options.membership;
  for (const auto& feature : node.features) feature->configure_server(options);
  SKIFF_CHECK(membership::assume_release(options.release));
  SKIFF_CHECK(state.encryption.check_resources());
  SKIFF_CHECK(options.load_files());
  HostChoices host;
  host.ipv6_only = agent::choose_ip_family(node);
  if (node.advertise_address && node.advertised_ip() != node.advertise_address) {
    return bad_request(fmt::format(
        "--advertise-address {}: expected the IP family of the first range of --service-cidr",
        node.advertise_address->to_string()));
  }
  if (node.cluster.uses_ipv6()) node.listen_on_ipv6();
  if (state.join.server.empty()) SKIFF_CHECK(agent::check_cidrs_of_new_cluster(node));
  host.addresses = choose_node_ips(node);
  for (const auto& feature : node.features) {
    SKIFF_CHECK(feature->add_controllers(node, options.controllers.additional));
  }
  if (::access((node.data_dir + "/pki").c_str(), F_OK) != 0) {
    SKIFF_CHECK(daemon::check_port_is_free(node.bind_address, node.https_port, "--https-port"));
  }
  return host;
}

class Server {
 public:
  Server(asio::io_context& io, const ServerOptions& options, const HostChoices& host)
      : options_(options),
        host_(host),
        blocking_(3),
        supervision_({io.get_executor(), &clock_, &random_, &metrics_, &blocking_}, node_.data_dir,
                     node_.node_name),
        env_(supervision_.env()),
        tasks_(env_.executor),
        stop_signal_(env_.executor),
        shutdown_timer_(env_.executor) {
    daemon::publish_process_metrics(metrics_);
  }

  Task<void> run(int* exit_code) {
    const Result<void> started = protected_files_.explain(co_await start());
    const bool interrupted = stop_requested_ && !started && started.error().code == Code::canceled;
    if (!interrupted) daemon::report_start(node_.data_dir, started);
    if (interrupted) {
      *exit_code = exit_code_;
    } else if (!started) {
      *exit_code = co_await run_without_datastore(started.error());
    } else if (options_.membership.cluster_reset) {
      print_out(
          "Cluster reset: this server is now the only member. Start it without --cluster-reset, "
          "then rejoin the other servers: see docs/guides/high-availability.md.\n");
    } else {
      for (const auto& feature : node_.features) {
        feature->on_ready(node_);
        feature->start_after_ready(env_, node_, tasks_);
      }
      log::info("server", "skiff is ready",
                {{"server", node_.local_url()}, {"kubeconfig", node_.kubeconfig()}});
      loop_latency_.emplace(metrics_);  // excludes the slow iterations during startup
      co_await wait_for_stop();
      if (!datastore_.membership->was_removed()) log::info("server", "stopping");
      *exit_code = exit_code_;
    }
    awaits_state_ = false;
    shutdown_timer_.cancel();  // pods have their own grace periods
    supervision_.stop_restarting();
    const bool removed = datastore_.membership && datastore_.membership->was_removed();
    co_await own_node_.stop_pods(removed);
    start_shutdown_timer();
    co_await exits_.unwind();
    shutdown_timer_.cancel();
    if (!datastore_.membership || !datastore_.membership->was_removed()) co_return;
    serving::end_processes(agent::serving_host(node_.data_dir));
    // The cluster replaces these pods, and no kubelet will run here to learn of it.
    const Result<void> done = co_await agent::remove_all_pods(env_, node_.data_dir);
    if (done) co_return;
    log::error("server", "failed to remove this server's pods", {{"error", done.error()}});
    *exit_code = 1;
  }

 private:
  Task<Result<void>> start() {
    Feature::ServerScope scope;
    for (const auto& feature : node_.features) feature->narrow_scope(scope);
    daemon::exempt_cluster_from_proxy(node_, options_.membership.join.server);
    SKIFF_CO_CHECK(datastore_.read_own_keys());
    const Env api_env = component_env(env_, "apiserver");
    apiserver::AccessSettings settings = options_.access.settings;
    settings.authentication.service_account_issuer = service_account_issuer_of(options_);
    SKIFF_CO_TRY(auto loaded, co_await apiserver::Access::make(api_env, std::move(settings)));
    apiserver::Access& access = exits_.own(std::move(loaded));
    SKIFF_CO_CHECK(daemon::claim_data_dir(node_.data_dir));
    SKIFF_CO_TRY(data_lock_, co_await daemon::lock_data_dir(env_.clock, node_.data_dir));
    agent::reclaim_port(node_.data_dir, node_.bind_address, node_.https_port);
    daemon::free_space_if_full(node_.data_dir, kubelet::remove_rotated_logs);
    protected_files_.follow_root_keys([this] {
      return daemon::RootKeysInUse{membership::needed_root_keys(*datastore_.store),
                                   datastore_.encryption->root_keys()};
    });
    protected_files_.repair_at_start();
    if (host_.ipv6_only) SKIFF_CO_CHECK(agent::record_ipv6_only(node_.data_dir));
    own_node_.discard_outdated_cache();
    exits_.defer_task("the node", [this] { return own_node_.stop(); });
    exits_.defer_join("signals, and the node's early start", early_tasks_);
    awaits_state_ = true;
    if (scope.node) early_tasks_.spawn("early start of the node", start_node_if_start_is_slow());
    SKIFF_CO_CHECK(co_await datastore_.open(&exits_));
    if (options_.membership.cluster_reset) co_return Result<void>();
    scope.only_copy &= scope.node && datastore_.has_database() && !options_.state_is_disposable;
    scrubber_ = &exits_.make<daemon::Scrubber>(env_, node_, Feature::Role::server, supervision_);
    add_datastore_files(*scrubber_, datastore_);
    exits_.defer_task("the scrubber", [this] { return scrubber_->finish(); });
    datastore_.mux.explain_unavailability([this] { return datastore_.membership->check(); });
    const auto adopted =
        co_await race_for(adopt_state(), race(restart_if_overruled(), wait_for_stop()));
    SKIFF_CO_CHECK(adopted.value_or(Error{Code::canceled, "stopping"}));
    awaits_state_ = false;
    begin_run();
    // As a task of a component, so that an Activity has an effect.
    co_return co_await run_on(env_.executor, [&] { return serve(&access, &scope); });
  }

  Task<Result<void>> adopt_state() {
    SKIFF_CO_CHECK(co_await datastore_.membership->wait_for_state(datastore_.store.get()));
    SKIFF_CO_CHECK(co_await membership::adopt_cluster_version(&clock_, datastore_.store.get(),
                                                              datastore_.membership.get()));
    SKIFF_CO_CHECK(co_await membership::select_release(env_, datastore_.store.get(),
                                                       node_.node_name, options_.release));
    SKIFF_CO_CHECK(co_await datastore_.encryption->initialize(datastore_.store.get()));
    co_await datastore_.check_for_lost_state();
    co_return Result<void>();
  }

  Task<void> restart_if_overruled() {
    co_await datastore_.wait_until_overruled();
    if (!stop_requested_) request_restart();
  }

  Task<Result<void>> serve(apiserver::Access* access, const Feature::ServerScope* scope) {
    const auto node_warnings = [this](cmdutil::StatusWarnings* warnings) {
      scrubber_->append_warnings(*warnings);
      return own_node_.append_warnings(warnings);
    };
    SKIFF_CO_TRY(const ServedApi api, co_await serve_api({options_, *access, *scope, supervision_,
                                                          datastore_, exits_, node_warnings}));
    handle_signals(api);
    api.server.set_ready();
    SKIFF_CO_CHECK(write_startup_files());
    if (datastore_.has_database() || options_.membership.uses_etcd()) protect_files();
    const Result<void> started = co_await start_components(api);
    exits_.defer([api] { api.server.set_ready(false); });
    co_return started;
  }

  void protect_files() {
    protected_files_.adopt_after_start();
    scrubber_->add(protected_files_.row());
    if (options_.membership.encryption.has_own_keys()) return;
    // The file may have been restored just now. A key of the replaced one must not come into use.
    const auto keys = datastore_.encryption->read_root_keys();
    if (keys && keys->size() > 0) datastore_.encryption->set_root_keys(*keys);
  }

  // A full disk must not prevent the start, because only a running kubelet can free space.
  Result<void> write_startup_files() {
    daemon::NodeRecord record{node_.node_name, ""};
    if (datastore_.has_database())
      record.datastore = datastore_.membership->shared() ? "raft" : "sqlite";
    for (const Result<void>& written : {record.write(node_.data_dir), write_kubeconfigs()}) {
      if (written) continue;
      if (written.error().code != Code::unavailable) return written;
      log::error("server", "failed to write a file; continuing", {{"error", written.error()}});
    }
    return {};
  }

  Result<void> write_kubeconfigs() {
    const std::string text =
        joining::make_kubeconfig(datastore_.identity.published_ca_pem, "skiff-admin",
                                 datastore_.identity.admin, node_.local_url());
    return server::write_kubeconfigs(options_, text);
  }

  Task<Result<void>> start_components(ServedApi api) {
    registry::Registry& registry = api.context.registry;
    auto& client =
        exits_.make<registry::DirectClient>(registry, registry::master_user("skiff:supervisor"));
    exits_.defer_join("API clients", tasks_);
    supervision_.start(tasks_, client, false);
    exits_.defer_task("etcd leader election",
                      [this] { return datastore_.membership->leave_election(); });
    auto& leader = exits_.make<Leader>(
        env_, strands_, registry, api.server, node_, options_.scheduler, options_.controllers,
        datastore_.identity, datastore_.membership->election(), api.context.scope);
    tasks_.spawn("retry after a crash loop", restart_for_retry());
    if (supervision_.is_api_only()) {
      tasks_.spawn("decline leadership", decline_leadership());
    } else {
      leader.start();
    }
    exits_.defer_task("controllers and scheduler", [&leader] { return leader.stop(); });
    if (api.context.scope.node && !supervision_.is_api_only()) {
      exits_.defer_join("maintenance", tasks_);
      exits_.defer_task("the node", [this] { return own_node_.stop(); });
      SKIFF_CO_CHECK(co_await start_node(own_node_.start(api, scrubber_)));
    }
    start_maintenance(api);
    for (const auto& feature : node_.features) {
      SKIFF_CO_CHECK(feature->start_server(api.context, tasks_));
      feature->add_scrubbed_files(*scrubber_);
    }
    exits_.defer_join("the scrubber", scrubber_tasks_);  // it uses the node and the features
    supervise(env_, "scrubber", scrubber_tasks_,
              [this](TaskGroup& group) { group.spawn("scrubber", scrubber_->run()); });
    supervise(env_, "memory-trimming", tasks_, [this](TaskGroup& group) {
      group.spawn("trim memory", daemon::trim_memory(&clock_));
      group.spawn("page out", datastore_.page_out_periodically());
      group.spawn("huge pages", daemon::use_huge_pages(env_));
    });
    co_return Result<void>();
  }

  void begin_run() {
    if (!std::exchange(has_begun_run_, true)) supervision_.begin_run();
  }

  // Not if a crash loop has restricted this server. Then only the API may run.
  bool may_run_node() {
    begin_run();
    return !supervision_.is_api_only();
  }

  Task<Result<void>> start_node(Task<Result<void>> start) {
    if (options_.worker.runtime_socket.empty()) co_return co_await std::move(start);
    const auto started = co_await race_for(std::move(start), wait_for_stop());
    co_return started.value_or(Error{Code::canceled, "stopped while waiting for the CRI runtime"});
  }

  Task<bool> start_node_without_api(OwnNode::Api api) {
    listen_for_stop();
    if (host_.addresses.node_ip_detected) early_tasks_.spawn("own address", watch_address());
    const Result<void> started = co_await start_node(own_node_.start_without_api(api));
    if (!started) log::error("server", "failed to start the node", {{"error", started.error()}});
    co_return started.has_value();
  }

  Task<void> start_node_if_start_is_slow() {
    do {
      co_await clock_.sleep_for(kSlowStart);
    } while (awaits_state_ && !own_node_.has_keys());
    if (!awaits_state_ || !datastore_.membership->shared()) co_return;
    if (!co_await own_node_.has_cached_pods() || !awaits_state_ || !may_run_node()) co_return;
    log::warn("server", "the API is not served yet; starting this server's node without it");
    co_await start_node_without_api(OwnNode::Api::expected);
  }

  // Whether the start has failed only for want of a datastore, so that exiting would not help.
  bool lacks_only_datastore(const Error& failure) const {
    if (datastore_.lacks_only_database()) return true;
    const auto undoes = [this](const auto& feature) { return feature->undoes_failed_start(node_); };
    if (!awaits_state_ || !own_node_.has_keys() || !datastore_.membership->shared() ||
        options_.membership.cluster_reset || std::ranges::any_of(node_.features, undoes))
      return false;
    return failure.code == Code::unavailable || failure.code == Code::timeout ||
           failure.reason == store::kDamagedDatabase;
  }

  // The start still counts as failed: `skiff status` shows the cause. Returns the exit code.
  Task<int> run_without_datastore(Error failure) {
    const bool may_run = lacks_only_datastore(failure) && !stop_requested_;
    awaits_state_ = false;
    if (!may_run) co_return 1;
    const bool has_pods = co_await own_node_.has_cached_pods();
    if (!(has_pods || own_node_.has_static_pods()) || !may_run_node()) co_return 1;
    co_await datastore_.disconnect();
    log::error("server", "running the last known pods without the API", {{"error", failure}});
    if (!co_await start_node_without_api(OwnNode::Api::never)) co_return 1;
    // A disk error may pass, a missing key may appear, and etcd may come back.
    if (failure.reason == store::kDamagedDatabase) co_await wait_for_stop();
    co_await race(wait_for_stop(), clock_.sleep_for(kDatabaseRetryDelay));
    if (!stop_requested_) request_restart();
    co_return exit_code_;
  }

  void start_maintenance(const ServedApi& api) {
    supervise(env_, "membership", api.tasks, [this](TaskGroup& group) {
      datastore_.membership->start(group, [this] { request_stop(); });
      group.spawn("lost state", datastore_.watch_for_lost_state());
      group.spawn("lost branch", restart_if_overruled());
    });
    supervise(env_, "cluster-version", api.tasks,
              [this](TaskGroup& group) { group.spawn("cluster version", watch_version()); });
    supervise(env_, "encryption", api.tasks,
              [api](TaskGroup& group) { api.cluster.key_rotation().start(group); });
    supervise(env_, "certificates", tasks_, [this, api](TaskGroup& group) {
      group.spawn("certificates", membership::rotate_identity(
                                      env_, node_, options_.certificates, datastore_.identity,
                                      std::bind_front(&Server::apply_identity, this, api)));
      group.spawn("CA", watch_ca());
    });
    if (datastore_.has_database()) {
      supervise(env_, "disk-reserve", tasks_, [this](TaskGroup& group) {
        group.spawn("disk reserve", daemon::restore_reserve(env_, node_.data_dir));
      });
    }
    if (!host_.addresses.node_ip_detected) return;
    supervise(env_, "node-address", api.tasks,
              [this](TaskGroup& group) { group.spawn("own address", watch_address()); });
  }

  // This server may have been rolled back just as the upgrade was finalized.
  Task<void> watch_version() {
    const Error error = co_await membership::follow_cluster_version(&clock_, datastore_.store.get(),
                                                                    datastore_.membership.get());
    daemon::report_start(node_.data_dir, error);
    exit_code_ = 1;
    request_stop();
  }

  // Only new connections use the new certificates.
  void apply_identity(const ServedApi& api, const membership::Identity& fresh) {
    datastore_.identity = fresh;
    const auto log_failure = [](const char* component, const Result<void>& ok) {
      if (!ok)
        log::error("server", "failed to load the renewed certificate",
                   {{"component", component}, {"error", ok.error()}});
    };
    log_failure("API server", api.certificates.set_tls(fresh));
    api.server.set_kubelet_tls(kubelet_client_tls(fresh));
    log_failure("the kubeconfig", write_kubeconfigs());
    api.server.set_front_proxy(joining::tls_identity(fresh.front_proxy));
    log_failure("connections to other servers", datastore_.membership->set_identity(fresh));
    own_node_.set_identity(fresh);
  }

  Task<void> wait_for_stop() {
    while (!stop_requested_) co_await stop_signal_.wait();
  }

  void request_stop() {
    stop_requested_ = true;
    stop_signal_.notify_all();
  }

  // Certificates, endpoints, routes and statuses contain the node's address. A restart updates them
  // all, and does not affect pods.
  Task<void> watch_address() {
    // A single server falls back to the bridge's address, unless it has that already: the bridge
    // may take long to appear. A server with peers keeps its address while it has no other.
    const bool falls_back =
        !datastore_.membership->shared() && host_.addresses.node_addresses.empty();
    co_await agent::wait_for_address_loss(env_, node_.node_ip(), "skiff0", falls_back);
    log::info("server", "node IP address changed; restarting", {{"old_address", node_.node_ip()}});
    request_restart();
  }

  // Only the Raft leader runs the controllers, and another server may be able to.
  Task<void> decline_leadership() {
    for (;;) {
      co_await datastore_.membership->transfer_leadership();
      co_await clock_.sleep_for(10s);
    }
  }

  Task<void> restart_for_retry() {
    co_await supervision_.wait_for_retry();
    if (!stop_requested_) request_restart();
  }

  // Many components have a copy of the CA, and this happens once in five years.
  Task<void> watch_ca() {
    co_await membership::wait_for_ca_renewal(env_, node_.data_dir, datastore_.identity);
    log::info("server", "restarting to renew the CA certificate");
    request_restart();
  }

  void request_restart() {
    if (exit_code_ == 0) exit_code_ = daemon::kRestartExitCode;
    if (stop_signals_) stop_signals_->clear();  // a signal now ends the process instead
    request_stop();
  }

  // Until this is called, a signal ends the process at once, which may be waiting for a quorum.
  void listen_for_stop() {
    if (stop_signals_ || stop_requested_) return;
    stop_signals_.emplace(env_.executor, SIGINT, SIGTERM);
    early_tasks_.spawn("stop", wait_for_signal());
  }

  void handle_signals(const ServedApi& api) {
    listen_for_stop();
    reload_signals_.emplace(env_.executor, SIGHUP);
    supervise(env_, "signals", api.tasks, [this, api](TaskGroup& group) {
      group.spawn("reload", reload_on_signal(&api.cluster));
    });
  }

  void start_shutdown_timer() {
    daemon::exit_if_stuck(&shutdown_timer_, [this] { return exits_.waiting_for(); });
  }

  Task<void> wait_for_signal() {
    co_await stop_signals_->async_wait(asio::use_awaitable);
    stop_signals_.reset();                       // a second signal ends the process at once
    if (!loop_latency_) start_shutdown_timer();  // the rest of the startup comes first
    request_stop();
  }

  Task<void> reload_on_signal(ClusterApi* cluster) {
    for (;;) {
      co_await reload_signals_->async_wait(asio::use_awaitable);
      const Result<void> read = co_await cluster->key_rotation().reload();
      if (!read)
        log::error("server", "failed to reload encryption keys; keeping the current keys",
                   {{"error", read.error()}});
    }
  }

  UniqueFd data_lock_;
  const ServerOptions& options_;
  const daemon::NodeOptions& node_ = options_.node;
  const HostChoices& host_;
  RealClock clock_;
  SystemRandom random_;
  metrics::Registry metrics_;
  std::optional<LoopLatency> loop_latency_;
  BlockingPool blocking_;
  daemon::Supervision supervision_;
  Env env_;
  StrandPool strands_{env_, strand_threads()};
  TaskGroup tasks_;  // everything that uses the API
  TaskGroup scrubber_tasks_{env_.executor};
  TaskGroup early_tasks_{env_.executor};  // these need no API
  Signal stop_signal_;
  asio::steady_timer shutdown_timer_;
  std::optional<asio::signal_set> stop_signals_, reload_signals_;
  bool stop_requested_ = false;
  bool awaits_state_ = false;  // the start has got as far as the datastore, and no further
  bool has_begun_run_ = false;
  int exit_code_ = 0;  // after a requested stop
  Datastore datastore_{env_, node_, options_.membership, options_.certificates, options_.access};
  daemon::ProtectedFiles protected_files_{env_, node_.data_dir,
                                          options_.membership.encryption.has_own_keys()};
  OwnNode own_node_{env_, strands_.make_strand("node-strand"), options_, host_.addresses,
                    datastore_};
  daemon::ExitStack exits_;  // owns all other components
  daemon::Scrubber* scrubber_ = nullptr;
};

}  // namespace

int run_server(ServerOptions options) {
  log::set_level(options.process.log_level);
  // Until it serves the API, a server may wait indefinitely for others, and has nothing to finish.
  // An interrupted reset, however, must not report success.
  if (!options.membership.cluster_reset) {
    const auto exit_now = [](int) {
      log::flush();
      ::_exit(0);
    };
    for (const int number : {SIGINT, SIGTERM}) std::signal(number, exit_now);
  }
  const Result<HostChoices> host = prepare_start(options);
  if (host) return daemon::run_process<Server>(options.node.data_dir, options, *host);
  daemon::report_start(options.node.data_dir, host.error());
  return 1;
}

}  // namespace skiff::server
