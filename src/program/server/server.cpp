#include "skiff/program/server/server.hpp"

#include <boost/asio/signal_set.hpp>

#include "aggregated_client.hpp"
#include "connection_threads.hpp"
#include "failover_client.hpp"
#include "first_start.hpp"
#include "leader.hpp"
#include "network_warnings.hpp"
#include "registry_options.hpp"
#include "skiff/api/client/endpoints.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/loop_latency.hpp"
#include "skiff/program/agent/addresses.hpp"
#include "skiff/program/agent/node_runtime.hpp"
#include "skiff/program/agent/worker.hpp"
#include "skiff/program/cmdutil/kubeconfig_file.hpp"
#include "skiff/program/daemon/access_options.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/data_ownership.hpp"
#include "skiff/program/daemon/process.hpp"
#include "skiff/program/daemon/process_metrics.hpp"
#include "skiff/program/daemon/proxy_environment.hpp"
#include "skiff/program/daemon/scheduler_options.hpp"
#include "skiff/program/daemon/start_error.hpp"
#include "skiff/program/daemon/supervision.hpp"
#include "skiff/program/daemon/token_file.hpp"
#include "skiff/program/daemon/version.hpp"
#include "skiff/program/daemon/zpages.hpp"
#include "skiff/program/joining/credentials.hpp"
#include "skiff/program/joining/shared_token.hpp"
#include "skiff/program/joining/tunnel_client.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "skiff/program/membership/cluster_version.hpp"
#include "skiff/program/membership/encryption.hpp"
#include "skiff/program/membership/kubernetes_release.hpp"
#include "skiff/program/membership/membership.hpp"
#include "skiff/program/membership/server_name.hpp"
#include "skiff/program/membership/shared_tokens.hpp"
#include "skiff/program/membership/tunnel_server.hpp"
#include "skiff/program/server/cluster_api.hpp"
#include "skiff/program/server/mux.hpp"
#include "skiff/storage/raft/http_network.hpp"
#include "skiff/storage/store/format.hpp"
#include "tls_options.hpp"

namespace skiff::server {
namespace {

using netlink::IpAddress;
using netlink::Prefix;
using netlink::Ranges;

class Server {
 public:
  Server(asio::io_context& io, daemon::ServerOptions options)
      : options_(std::move(options)),
        blocking_(3),
        supervision_({io.get_executor(), &clock_, &random_, &metrics_, &blocking_},
                     options_.data_dir, options_.node_name),
        env_(supervision_.env()),
        api_env_(component_env(env_, "apiserver")),
        core_tasks_(api_env_.executor),
        component_tasks_(env_.executor),
        stop_signal_(env_.executor),
        shutdown_timer_(env_.executor) {
    daemon::publish_process_metrics(metrics_);
  }

  Task<void> run(int* exit_code) {
    const Result<void> started = co_await start();
    daemon::report_start(options_.data_dir, started);
    if (!started) {
      *exit_code = 1;
    } else if (options_.cluster_reset) {
      std::printf(
          "Cluster reset: this server is now the only member. Start it without --cluster-reset, "
          "then rejoin the other servers: see docs/guides/high-availability.md.\n");
    } else {
      for (const auto& feature : options_.features) feature->on_ready(options_);
      log::info("server", "skiff is ready",
                {{"server", server_url()}, {"kubeconfig", options_.kubeconfig()}});
      loop_latency_.emplace(metrics_);  // excludes the slow iterations during startup
      while (!stop_requested_) co_await stop_signal_.wait();
      if (!membership_->was_removed()) log::info("server", "stopping; pods keep running");
      if (address_lost_) *exit_code = daemon::kRestartExitCode;
      if (version_unsupported_) *exit_code = 1;
    }
    shutdown_timer_.cancel();  // pods have their own grace periods
    supervision_.stop_restarting();
    const bool removed = membership_ && membership_->was_removed();
    if (worker_ && removed) co_await worker_->kill_pods();
    if (worker_ && !removed) co_await worker_->kill_pods_on_host_shutdown();
    start_shutdown_timer();
    co_await stop();
    shutdown_timer_.cancel();
    if (!membership_ || !membership_->was_removed()) co_return;
    // The cluster replaces these pods, and no kubelet will run here to learn of it.
    const Result<void> done = co_await agent::remove_all_pods(env_, options_.data_dir);
    if (done) co_return;
    log::error("server", "failed to remove this server's pods", {{"error", done.error()}});
    *exit_code = 1;
  }

 private:
  std::string server_url() const {
    const std::string& address = options_.bind_address;
    const std::string host = address == "0.0.0.0" || address == "::" ? "127.0.0.1" : address;
    return "https://" + client::host_and_port(host, options_.https_port);
  }

  Task<Result<void>> start() {
    SKIFF_CO_CHECK(membership::assume_release(options_));
    const bool ipv6_only = agent::choose_ip_family(options_);
    SKIFF_CO_CHECK(agent::check_advertise_address(options_));
    SKIFF_CO_TRY(addresses_.cluster, Ranges::parse(options_.cluster_cidr));
    SKIFF_CO_TRY(addresses_.service, Ranges::parse(options_.service_cidr));
    if (agent::uses_ipv6(options_) && options_.bind_address == "0.0.0.0")
      options_.bind_address = "::";
    if (runs_network()) SKIFF_CO_CHECK(check_cluster_range(addresses_.cluster));
    SKIFF_CO_CHECK(agent::check_cidrs_of_new_cluster(options_));
    choose_node_ip();
    daemon::exempt_cluster_from_proxy(options_);
    SKIFF_CO_TRY(scheduler_options_,
                 daemon::load_scheduler_options(options_.scheduler_config, options_.features));
    for (const auto& feature : options_.features) {
      SKIFF_CO_CHECK(feature->add_controllers(options_, feature_controllers_));
    }
    if (options_.datastore == "sqlite") {  // before anything is written to the data directory
      SKIFF_CO_CHECK(store::reject_obsolete_database(options_.data_dir + "/state.db"));
    }
    SKIFF_CO_CHECK(check_port_of_new_server(options_));
    SKIFF_CO_CHECK(daemon::claim_data_dir(options_.data_dir));
    SKIFF_CO_TRY(data_lock_, co_await daemon::lock_data_dir(env_.clock, options_.data_dir));
    if (ipv6_only) SKIFF_CO_CHECK(agent::record_ipv6_only(options_.data_dir));
    daemon::free_space_if_full(options_.data_dir);
    if (has_database()) SKIFF_CO_CHECK(daemon::check_state_is_present(options_));
    membership_ = membership::make_membership(critical_component_env(env_, "store"), options_);
    SKIFF_CO_CHECK(co_await membership_->prepare());
    service_ip_ = netlink::nth_address(addresses_.service.list.front(), 1).to_string();
    SKIFF_CO_TRY(identity_,
                 with_advice(membership::load_or_create_identity(env_, options_, service_ip_)));
    SKIFF_CO_TRY(encryption_, membership::Encryption::open(env_, options_));
    SKIFF_CO_CHECK(co_await open_store());
    if (options_.cluster_reset) co_return Result<void>();
    mux_.explain_unavailability([this] { return membership_->check(); });
    SKIFF_CO_CHECK(co_await membership_->wait_for_state(store_.get()));
    SKIFF_CO_CHECK(
        co_await membership::adopt_cluster_version(&clock_, store_.get(), membership_.get()));
    SKIFF_CO_CHECK(co_await membership::select_release(env_, store_.get(), &options_));
    SKIFF_CO_CHECK(co_await encryption_->initialize(store_.get()));
    SKIFF_CO_CHECK(co_await start_api());
    SKIFF_CO_CHECK(write_startup_files());
    co_return co_await start_components();
  }

  bool has_database() const { return options_.datastore == "sqlite"; }

  // Adds the recovery advice to an error that indicates corrupt files.
  template <class T>
  Result<T> with_advice(Result<T> result) const {
    if (result || !has_database()) return result;
    const Code code = result.error().code;
    if (code != Code::invalid && code != Code::internal && code != Code::conflict) return result;
    return daemon::with_recovery_advice(result.error(), options_);
  }

  // A full disk must not prevent the start, because only a running kubelet can free space.
  Result<void> write_startup_files() {
    daemon::NodeRecord record{options_.node_name, ""};
    if (has_database()) record.datastore = membership_->shared() ? "raft" : "sqlite";
    for (const Result<void>& written : {record.write(options_.data_dir), write_kubeconfigs()}) {
      if (written) continue;
      if (written.error().code != Code::unavailable) return written;
      log::error("server", "failed to write a file; continuing", {{"error", written.error()}});
    }
    return {};
  }

  void choose_node_ip() {
    node_ip_detected_ = options_.node_ip.empty() && runs_network();
    addresses_.node_ip_detected = node_ip_detected_;
    agent::find_node_addresses(options_, addresses_.cluster, "skiff0");
    if (!options_.node_ip.empty()) return;
    if (!runs_network() || options_.pod_network == "cni") {
      options_.node_ip = "127.0.0.1";
      return;
    }
    // A machine without a link uses the pod bridge's address, which it and its pods can reach.
    for (const Prefix& range : addresses_.cluster.list) {
      const IpAddress first = netlink::nth_address(range, 1);
      addresses_.node_addresses.push_back(first);
      (options_.node_ip.empty() ? options_.node_ip : options_.second_node_ip) = first.to_string();
    }
  }

  bool runs_network() const {
    return !options_.disabled("network") && !options_.disabled("kubelet");
  }

  Result<void> listen() {
    http::ServerOptions o;
    o.address = options_.bind_address;
    o.port = static_cast<std::uint16_t>(options_.https_port);
    o.tls = api_tls(identity_);
    o.format_rejection = apiserver::ApiServer::format_rejection;
    o.name = "apiserver";
    SKIFF_TRY(http::ConnectionThreads threads, connection_threads());
    SKIFF_TRY(batch_pool_, write_threads(api_env_.executor));
    https_ =
        std::make_unique<http::ThreadedServer>(api_env_, mux_, std::move(o), std::move(threads));
    SKIFF_CHECK(https_->listen());
    listening_ = true;
    return {};
  }

  // Peers must be connected before the replicated store can open.
  Task<Result<void>> open_store() {
    SKIFF_CO_TRY(http::Handler * peers, membership_->connect(identity_));
    if (peers) {
      mux_.mount(std::string(raft::kRaftPath), peers);
      SKIFF_CO_CHECK(listen());
    }
    SKIFF_CO_TRY(auto log, with_advice(membership_->open_log(encryption_->encryptor())));
    const store::StoreOptions store_options;
    const Env store_env = critical_component_env(env_, "store");
    auto opened = co_await store::Store::open(store_env, std::move(log), store_options);
    SKIFF_CO_TRY(store_, with_advice(std::move(opened)));
    if (!listening_) SKIFF_CO_CHECK(listen());
    co_return Result<void>();
  }

  Result<registry::Options> registry_options() {
    SKIFF_TRY(registry::Options o, registry_options_of(options_));
    o.shared = membership_->shared();
    o.tokens = tokens_.get();
    return o;
  }

  Result<void> make_token_issuer() {
    SKIFF_TRY(auto key, pki::PrivateKey::from_pem(identity_.service_account_key_pem));
    apiserver::TokenOptions token_options{std::move(key), {}, "", {}};
    for (const pki::PublicKey& other : identity_.other_service_account_keys) {
      if (other.id() == token_options.signing_key.public_key().id()) continue;
      token_options.older_keys.push_back(other);
    }
    token_options.issuer = options_.provided.service_account_issuer;
    if (token_options.issuer.empty()) {
      token_options.issuer = "https://kubernetes.default.svc." + options_.cluster_domain;
    }
    tokens_ = std::make_unique<apiserver::ServiceAccountTokens>(env_, std::move(token_options));
    return {};
  }

  Task<Result<void>> start_api() {
    SKIFF_CO_CHECK(make_token_issuer());
    SKIFF_CO_TRY(auto registry_settings, registry_options());
    registry_ =
        std::make_unique<registry::Registry>(api_env_, *store_, std::move(registry_settings));
    SKIFF_CO_CHECK(co_await registry_->start(core_tasks_));
    if (!options_.fork && !options_.api_only) {
      SKIFF_CO_CHECK(co_await membership::reserve_server_name(registry_.get(), &core_tasks_,
                                                              &options_, &identity_));
    }

    tunnels_ =
        std::make_unique<membership::TunnelServer>(component_env(env_, "tunnel"), *registry_);
    apiserver::Options api_options;
    api_options.git_version = daemon::kubernetes_version();
    api_options.tunnel_endpoint = [this](const std::string& node, const std::string& target) {
      return tunnels_->local_endpoint(node, target);
    };
    api_options.kubelet_tls = kubelet_client_tls(identity_);
    api_options.own_node = options_.node_name;
    if (options_.binds_one_address()) api_options.own_node_address = options_.bind_address;
    SKIFF_CO_CHECK(daemon::add_token_file(options_.access->token_file, api_options.static_tokens));
    api_options.client_ca_pem = identity_.client_ca_pem;
    api_options.front_proxy = joining::tls_identity(identity_.front_proxy);
    api_options.front_proxy_ca_pem = identity_.front_proxy_ca_pem;
    SKIFF_CO_TRY(auto access, daemon::access_settings(*options_.access, options_.data_dir));
    SKIFF_CO_TRY(access_, co_await apiserver::Access::make(api_env_, std::move(access)));
    api_options.access = access_.get();
    api_options.checks.push_back({"membership", [this] { return membership_->check(); }});
    api_options.checks.push_back({"components", [this] { return supervision_.check(); }});
    api_options.admission_plugins.push_back(make_network_warnings(options_));
    for (const auto& feature : options_.features) {
      feature->add_admission_plugins(feature_context(), api_options.admission_plugins);
      SKIFF_CO_CHECK(feature->add_routes(feature_context(), api_options));
    }
    api_ = std::make_unique<apiserver::ApiServer>(api_env_, *registry_, tokens_.get(),
                                                  std::move(api_options));
    membership_->set_registry(*registry_);
    cluster_api_ = std::make_unique<ClusterApi>(env_, options_, identity_, *registry_, *encryption_,
                                                *membership_);
    cluster_api_->extend_status([this](api::Value& status) { add_own_status(status); });
    for (const std::string_view path : ClusterApi::kBootstrapPaths) {
      mux_.mount(std::string(path), cluster_api_.get());
    }
    for (const std::string_view path : ClusterApi::kAuthorizedPaths) {
      api_->mount(std::string(path), cluster_api_.get());
    }
    shared_tokens_ = std::make_unique<membership::SharedTokens>(
        env_, options_, *registry_, identity_.ca_pem, identity_.cluster_id);
    mux_.mount(joining::kTokenProofsPath, shared_tokens_.get());
    supervise(env_, "shared-tokens", core_tasks_, [this](TaskGroup& group) {
      group.spawn("pre-shared tokens", shared_tokens_->initialize());
    });
    api_->mount(joining::kTunnelPath, tunnels_.get());
    zpages_ = daemon::apiserver_zpages(&clock_, &options_);
    for (const char* path : {"/flagz", "/statusz"}) api_->mount(path, zpages_.get());
    mux_.mount("/", api_.get());
    supervise(env_, "apiserver", core_tasks_, [this](TaskGroup& group) {
      access_->start(group);
      api_->start(group);
    });
    handle_signals();
    api_->set_ready();
    co_return Result<void>();
  }

  Feature::ServerContext feature_context() const {
    return {env_, options_, identity_, *encryption_, *registry_};
  }

  void add_own_status(api::Value& status) const {
    api::Value out = supervision_.warnings();
    if (worker_) worker_->problems().append_unpublished(out);
    shared_tokens_->append_warnings(out);
    agent::append_ca_expiry(identity_.ca_pem, clock_.wall(), out);
    for (const api::Value& warning : out.items()) status.member("warnings").push_back(warning);
    status.erase("tunnels");
    for (const auto& [node, source] : tunnels_->sources())
      status.member("tunnels").set(node, source);
  }

  Result<void> write_kubeconfigs() {
    const std::string text = joining::make_kubeconfig(identity_.published_ca_pem, "skiff-admin",
                                                      identity_.admin, server_url());
    SKIFF_CHECK(files::write_private(options_.kubeconfig(), text));
    if (!options_.write_kubeconfig.empty()) {
      SKIFF_CHECK(cmdutil::export_kubeconfig(options_.write_kubeconfig, text));
    }
    return {};
  }

  Task<Result<void>> start_components() {
    supervision_client_ = std::make_unique<registry::DirectClient>(
        *registry_, registry::master_user("skiff:supervisor"));
    supervision_.start(component_tasks_, *supervision_client_, false);
    leader_ = std::make_unique<Leader>(env_, *registry_, *api_, options_, scheduler_options_,
                                       feature_controllers_, identity_, membership_->election());
    leader_->start();
    const registry::DirectClient::Options own_node{.lists_without_quorum = true};
    node_client_ = std::make_unique<AggregatedClient>(
        *registry_, *api_, registry::node_user(options_.node_name), own_node);
    worker_ = std::make_unique<agent::Worker>(env_, options_, addresses_, start_node_client());
    SKIFF_CO_CHECK(co_await worker_->make(identity_.for_kubelet()));
    SKIFF_CO_CHECK(co_await worker_->start(component_tasks_));
    start_maintenance();
    for (const auto& feature : options_.features) {
      SKIFF_CO_CHECK(feature->start_server(feature_context(), component_tasks_));
    }
    supervise(env_, "memory-trimming", component_tasks_, [this](TaskGroup& group) {
      group.spawn("trim memory", daemon::trim_memory(&clock_));
      group.spawn("huge pages", daemon::use_huge_pages(env_));
    });
    co_return Result<void>();
  }

  // Returns the client for this server's own node.
  client::Client& start_node_client() {
    if (!membership_->shared()) return *node_client_;
    failover_ = std::make_unique<FailoverClient>(env_, *node_client_, *registry_, *api_,
                                                 options_.own_url(), identity_);
    supervise(env_, "node-failover", component_tasks_,
              [this](TaskGroup& group) { group.spawn("node failover", failover_->run()); });
    return *failover_;
  }

  void start_maintenance() {
    supervise(env_, "membership", core_tasks_,
              [this](TaskGroup& group) { membership_->start(group, [this] { request_stop(); }); });
    supervise(env_, "cluster-version", core_tasks_,
              [this](TaskGroup& group) { group.spawn("cluster version", watch_version()); });
    supervise(env_, "encryption", core_tasks_,
              [this](TaskGroup& group) { cluster_api_->key_rotation().start(group); });
    supervise(env_, "certificates", core_tasks_, [this](TaskGroup& group) {
      group.spawn("certificates",
                  membership::rotate_identity(
                      env_, options_, service_ip_, identity_.renew_at,
                      [this](const membership::Identity& fresh) { apply_identity(fresh); }));
    });
    if (has_database()) {
      supervise(env_, "disk-reserve", component_tasks_, [this](TaskGroup& group) {
        group.spawn("disk reserve", daemon::restore_reserve(env_, options_.data_dir));
      });
    }
    if (!node_ip_detected_) return;
    supervise(env_, "node-address", core_tasks_,
              [this](TaskGroup& group) { group.spawn("own address", watch_address()); });
  }

  // This server may have been rolled back just as the upgrade was finalized.
  Task<void> watch_version() {
    const Error error =
        co_await membership::follow_cluster_version(&clock_, store_.get(), membership_.get());
    daemon::report_start(options_.data_dir, error);
    version_unsupported_ = true;
    request_stop();
  }

  // Only new connections use the new certificates.
  void apply_identity(const membership::Identity& fresh) {
    identity_ = fresh;
    const auto log_failure = [](const char* component, const Result<void>& ok) {
      if (!ok)
        log::error("server", "failed to load the renewed certificate",
                   {{"component", component}, {"error", ok.error()}});
    };
    log_failure("API server", https_->set_tls(api_tls(fresh)));
    api_->set_kubelet_tls(kubelet_client_tls(fresh));
    log_failure("the kubeconfig", write_kubeconfigs());
    api_->set_front_proxy(joining::tls_identity(fresh.front_proxy));
    log_failure("connections to other servers", membership_->set_identity(fresh));
    if (failover_) log_failure("the node's failover", failover_->set_identity(fresh));
    worker_->set_identity(fresh.for_kubelet());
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
    const bool falls_back = !membership_->shared() && addresses_.node_addresses.empty();
    co_await agent::wait_for_address_loss(&clock_, options_.node_ip, "skiff0", falls_back);
    log::info("server", "node IP address changed; restarting", {{"old_address", options_.node_ip}});
    address_lost_ = true;
    if (stop_signals_) stop_signals_->clear();  // a signal now ends the process instead
    request_stop();
  }

  // Until this is called, a signal ends the process at once, which may be waiting for a quorum.
  void handle_signals() {
    stop_signals_.emplace(env_.executor, SIGINT, SIGTERM);
    reload_signals_.emplace(env_.executor, SIGHUP);
    supervise(env_, "signals", core_tasks_, [this](TaskGroup& group) {
      if (stop_signals_) group.spawn("stop", wait_for_signal());
      group.spawn("reload", reload_on_signal());
    });
  }

  void start_shutdown_timer() {
    daemon::exit_if_stuck(&shutdown_timer_,
                          [this] { return std::string(shutdown_step_) + ": " + running_tasks(); });
  }

  Task<void> wait_for_signal() {
    co_await stop_signals_->async_wait(asio::use_awaitable);
    stop_signals_.reset();                       // a second signal ends the process at once
    if (!loop_latency_) start_shutdown_timer();  // the rest of the startup comes first
    request_stop();
  }

  Task<void> reload_on_signal() {
    for (;;) {
      co_await reload_signals_->async_wait(asio::use_awaitable);
      const Result<void> read = co_await cluster_api_->key_rotation().reload();
      if (!read)
        log::error("server", "failed to reload encryption keys; keeping the current keys",
                   {{"error", read.error()}});
    }
  }

  std::string running_tasks() const {
    std::string out;
    for (const TaskGroup* group : {&component_tasks_, &core_tasks_}) {
      for (const std::string& name : group->names()) out += (out.empty() ? "" : ", ") + name;
    }
    return out;
  }

  // Stops components in reverse start order, so that each stops before its dependencies.
  Task<void> stop() {
    if (api_) api_->set_ready(false);
    shutdown_step_ = "the kubelet";
    if (worker_) co_await worker_->stop_kubelet();
    shutdown_step_ = "controllers and scheduler";
    if (leader_) co_await leader_->stop();
    shutdown_step_ = "etcd leader election";
    if (membership_) co_await membership_->leave_election();
    shutdown_step_ = "node components";
    co_await daemon::stop_all(&component_tasks_, &clock_);
    shutdown_step_ = "the container runtime";
    if (worker_) co_await worker_->stop();
    worker_.reset();
    leader_.reset();
    shutdown_step_ = "leadership transfer";
    if (store_) co_await membership_->transfer_leadership();  // while peers are still connected
    shutdown_step_ = "open connections";
    if (tunnels_) co_await tunnels_->stop();
    if (listening_) co_await https_->stop(2s);
    https_.reset();
    shutdown_step_ = "API server components";
    co_await daemon::stop_all(&core_tasks_, &clock_);
    cluster_api_.reset();
    api_.reset();
    for (const auto& feature : options_.features) feature->stop_server();
    tunnels_.reset();
    registry_.reset();
    shutdown_step_ = "the store";
    if (store_) {
      const Result<void> closed = co_await store_->close();
      if (!closed)
        log::error("server", "failed to close the datastore", {{"error", closed.error()}});
    }
    store_.reset();
    shutdown_step_ = "connections to other servers";
    if (membership_) co_await membership_->stop();
  }

  UniqueFd data_lock_;
  daemon::ServerOptions options_;
  RealClock clock_;
  SystemRandom random_;
  metrics::Registry metrics_;
  std::optional<LoopLatency> loop_latency_;
  BlockingPool blocking_;
  daemon::Supervision supervision_;
  Env env_;
  Env api_env_;
  TaskGroup core_tasks_;       // registry, store and certificate maintenance
  TaskGroup component_tasks_;  // everything that uses the API
  Signal stop_signal_;
  asio::steady_timer shutdown_timer_;
  std::optional<asio::signal_set> stop_signals_, reload_signals_;
  bool stop_requested_ = false;
  bool listening_ = false;
  bool node_ip_detected_ = false;  // the node IP was autodetected
  bool address_lost_ = false;
  bool version_unsupported_ = false;
  const char* shutdown_step_ = "the startup";  // the part that stop() waits for
  agent::WorkerAddresses addresses_;
  std::string service_ip_;
  membership::Identity identity_;
  std::unique_ptr<membership::Encryption> encryption_;
  std::unique_ptr<membership::ClusterMembership> membership_;
  std::unique_ptr<store::Store> store_;
  std::unique_ptr<apiserver::ServiceAccountTokens> tokens_;
  std::unique_ptr<registry::Registry> registry_;
  std::unique_ptr<membership::TunnelServer> tunnels_;
  std::unique_ptr<apiserver::Access> access_;
  std::shared_ptr<http::Handler> zpages_;
  std::unique_ptr<apiserver::ApiServer> api_;
  std::unique_ptr<ClusterApi> cluster_api_;
  std::unique_ptr<membership::SharedTokens> shared_tokens_;
  Mux mux_;
  std::unique_ptr<BatchPool> batch_pool_;
  std::unique_ptr<http::ThreadedServer> https_;
  std::unique_ptr<AggregatedClient> node_client_;
  std::unique_ptr<FailoverClient> failover_;  // null unless the datastore is shared
  std::unique_ptr<registry::DirectClient> supervision_client_;
  scheduler::Options scheduler_options_;
  Feature::Controllers feature_controllers_;
  std::unique_ptr<Leader> leader_;
  std::unique_ptr<agent::Worker> worker_;
};

}  // namespace

int run_server(daemon::ServerOptions options) {
  return daemon::run_process<Server>(std::move(options));
}

}  // namespace skiff::server
