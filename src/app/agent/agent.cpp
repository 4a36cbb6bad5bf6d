#include "agent/agent.hpp"

#include <boost/asio/signal_set.hpp>
#include <cstdio>

#include "agent/identity.hpp"
#include "agent/server_list.hpp"
#include "cluster/join.hpp"
#include "node/worker.hpp"
#include "process/process.hpp"
#include "process/process_metrics.hpp"
#include "server/addresses.hpp"
#include "skiff/base/files.hpp"
#include "tunnel/client.hpp"

namespace skiff::app {
namespace {

using netlink::Ranges;

class Agent {
 public:
  Agent(asio::io_context& io, ServerOptions options)
      : options_(std::move(options)),
        blocking_(3),
        env_{io.get_executor(), &clock_, &random_, &metrics_, &blocking_},
        parts_(env_.executor),
        changed_(env_.executor) {
    publish_process(metrics_);
  }

  Task<void> run(int* exit_code) {
    asio::signal_set signals(env_.executor, SIGINT, SIGTERM);
    // Joining may take as long as the server is away.
    const auto started = co_await race_for(start(), wait_for(&signals));
    if (started && !*started) {
      std::fprintf(stderr, "skiff: %s\n", started->error().message.c_str());
      *exit_code = 1;
    } else if (started) {
      log::info("app", "node joined the cluster",
                {{"node", options_.node_name}, {"server", options_.server}});
      auto notified = wait_for(&signals);
      if (chose_address_) {
        auto moved = watch_address(exit_code);
        co_await race(std::move(moved), std::move(notified));
      } else {
        co_await std::move(notified);
      }
      log::info("app", "stopping; pods keep running");
    }
    if (worker_) co_await worker_->kill_pods();
    asio::steady_timer timeout(env_.executor);
    exit_if_stuck(&timeout, [this] {
      std::string out;
      for (const std::string& name : parts_.names()) out += (out.empty() ? "" : ", ") + name;
      return out;
    });
    co_await stop();
    timeout.cancel();
  }

 private:
  static Task<void> wait_for(asio::signal_set* signals) {
    co_await signals->async_wait(asio::use_awaitable);
  }

  // Watches for a node IP change, which invalidates the certificate, routes and statuses.
  Task<void> watch_address(int* exit_code) {
    co_await address_lost(&clock_, options_.node_ip, "skiff0", false);
    log::info("app", "node IP address changed; restarting", {{"old_address", options_.node_ip}});
    *exit_code = kRestartExitCode;
  }

  Task<Result<void>> start() {
    SKIFF_CO_CHECK(make_data_dir(options_.data_dir));
    // If the previous process keeps running, a later step fails with a specific error.
    co_await wait_for_predecessor(env_.clock, options_.data_dir);
    choose_node_ip();
    servers_ = std::make_unique<ServerList>(env_, clock_, options_.servers,
                                            options_.data_dir + "/servers");
    SKIFF_CO_TRY(identity_, co_await find_identity());
    SKIFF_CO_CHECK(apply_settings());
    client_ = std::make_unique<client::HttpClient>(env_, identity_.access(options_.server),
                                                   "skiff-agent");
    worker_ = std::make_unique<Worker>(env_, options_, ranges_, *client_);
    SKIFF_CO_CHECK(co_await worker_->make(worker_identity()));
    SKIFF_CO_CHECK(co_await worker_->start(parts_));
    SKIFF_CO_CHECK(write_kubeconfig());
    parts_.spawn("certificates", rotate_certificates());
    ServerList::Callbacks callbacks;
    callbacks.moved = [this] { move(); };
    callbacks.learned = [this] { open_tunnels(); };
    callbacks.time_set = [this] { changed_.notify_all(); };
    callbacks.ca_changed = [this](const std::string& ca_pem) { trust(ca_pem); };
    parts_.spawn("servers",
                 servers_->follow(identity_.ca_pem, client_.get(), std::move(callbacks)));
    open_tunnels();
    parts_.spawn("slim down", trim_memory(&clock_));
    co_return Result<void>();
  }

  // That of the data directory, as far as it is good now; a server is only waited for when there is
  // none yet, when it has expired, or when this machine's clock cannot be right.
  Task<Result<NodeIdentity>> find_identity() {
    auto known = load_node_identity(options_);
    if (!known && known.error().code != Code::not_found) co_return known.error();
    const bool whole = known && !known->serving.certificate_pem.empty();
    if (whole && known->valid_at(clock_.wall())) co_return known;
    if (!known && options_.token.empty()) {
      co_return Error{Code::bad_request,
                      "--token is required to join; run skiff token create --agent on a server"};
    }
    std::string cluster_id;
    if (known) {
      SKIFF_CO_TRY(const auto ca, pki::Certificate::from_pem(known->ca_pem));
      cluster_id = ca.fingerprint();
    } else {
      SKIFF_CO_TRY(const JoinToken token, JoinToken::parse(options_.token));
      cluster_id = token.cluster_id;
    }
    SKIFF_CO_TRY(api::Value words, co_await servers_->handshake(std::move(cluster_id)));
    options_.server = servers_->current();
    if (!known) co_return co_await join_as_node(env_, options_, std::move(words));
    if (whole && known->valid_at(clock_.wall())) co_return known;
    co_return co_await renew_node_identity(env_, options_, std::move(*known), false);
  }

  // Each server opens connections of its own to kubelets.
  void open_tunnels() {
    TunnelOptions o;
    o.kubelet_host = options_.binds_one_address() ? options_.bind_address : "127.0.0.1";
    o.kubelet_port = static_cast<std::uint16_t>(options_.kubelet_port);
    o.pods = ranges_.cluster;
    for (const std::string& server : servers_->all()) {
      auto& tunnel = tunnels_[server];
      if (tunnel) continue;
      o.server = server;
      tunnel = std::make_unique<TunnelClient>(env_, o, identity_.access(server).tls);
      tunnel->start(parts_);
    }
  }

  void move() {
    options_.server = servers_->current();
    const Result<void> moved = adopt(identity_);
    if (!moved) log::error("app", "failed to switch to the new server", {{"error", moved.error()}});
  }

  // If the signing CA has changed, the node's certificates become due for renewal.
  void trust(const std::string& ca_pem) {
    log::info("app", "the cluster's CA certificates changed");
    identity_.ca_pem = ca_pem;
    const Result<void> saved = files::write_public(options_.data_dir + "/pki/ca.crt", ca_pem);
    for (const Result<void>& done : {saved, adopt(identity_)}) {
      if (!done) log::error("app", "failed to apply the CA change", {{"error", done.error()}});
    }
    changed_.notify_all();
  }

  void choose_node_ip() {
    chose_address_ = options_.node_ip.empty();
    const auto server = http::Url::parse(options_.server);
    if (options_.node_ip.empty() && server) options_.node_ip = address_towards(server->host);
    if (options_.node_ip.empty()) options_.node_ip = own_address("skiff0");
    if (options_.node_ip.empty()) options_.node_ip = "127.0.0.1";
    // Whether the cluster has both families is known after joining; the certificate has to name all
    // addresses before.
    const bool v6 = options_.node_ip.find(':') != std::string::npos;
    if (options_.second_node_ip.empty()) {
      options_.second_node_ip = own_address("skiff0", !v6);
    }
  }

  // Adopts the servers' network settings.
  Result<void> apply_settings() {
    const api::Value& s = identity_.settings;
    options_.cluster_cidr = s["cluster-cidr"].as_string();
    options_.service_cidr = s["service-cidr"].as_string();
    options_.cluster_domain = s["cluster-domain"].as_string();
    if (options_.pod_network.empty()) options_.pod_network = s["pod-network"].as_string_or("plain");
    SKIFF_TRY(ranges_.cluster, Ranges::parse(options_.cluster_cidr));
    SKIFF_TRY(ranges_.service, Ranges::parse(options_.service_cidr));
    const auto second = netlink::IpAddress::parse(options_.second_node_ip);
    if (second && ranges_.cluster.of(second->v6) == nullptr) options_.second_node_ip.clear();
    if (uses_ipv6(options_) && options_.bind_address == "0.0.0.0") options_.bind_address = "::";
    return {};
  }

  Identity worker_identity() const {
    Identity out;
    out.ca_pem = identity_.ca_pem;
    out.kubelet = identity_.serving;
    out.node_api_user = identity_.client;
    return out;
  }

  // Calendar time may jump: it is looked at again now and then, however far off the date is.
  Task<void> rotate_certificates() {
    constexpr Duration kMax = 12h;
    constexpr Duration kRetry = 1min;
    for (;;) {
      const Duration left = identity_.renew_at() - clock_.wall();
      if (left > Duration::zero()) {
        auto sleeping = clock_.sleep_for(std::min(left, kMax));
        auto jumping = changed_.wait();
        co_await race(std::move(sleeping), std::move(jumping));
        continue;
      }
      auto fresh = co_await renew_node_identity(env_, options_, identity_, false);
      if (fresh) fresh->ca_pem = identity_.ca_pem;  // it may have changed meanwhile
      const Result<void> used = fresh ? adopt(*fresh) : fresh.error();
      if (used) {
        log::info("app", "certificates renewed",
                  {{"next_renewal", format_time(identity_.renew_at())}});
        // New certificates are already due if the CA is about to expire or this clock is ahead.
        if (identity_.renew_at() <= clock_.wall()) co_await clock_.sleep_for(kRetry);
        continue;
      }
      log::error("app", "failed to renew certificates; retrying", {{"error", used.error()}});
      co_await clock_.sleep_for(kRetry);
    }
  }

  // For skiff image, and to see the cluster with this node's eyes.
  Result<void> write_kubeconfig() const {
    return files::write_private(
        options_.kubeconfig(),
        make_kubeconfig(identity_.ca_pem, "node", identity_.client, options_.server));
  }

  Result<void> adopt(const NodeIdentity& fresh) {
    SKIFF_CHECK(client_->set_access(fresh.access(options_.server)));
    identity_ = fresh;
    SKIFF_CHECK(write_kubeconfig());
    worker_->set_identity(worker_identity());
    for (const auto& [server, tunnel] : tunnels_) {
      SKIFF_CHECK(tunnel->set_tls(identity_.access(server).tls));
    }
    return {};
  }

  Task<void> stop() {
    if (worker_) co_await worker_->stop_kubelet();
    co_await stop_all(&parts_, &clock_);
    tunnels_.clear();
    if (worker_) co_await worker_->stop();
    worker_.reset();
    client_.reset();
  }

  ServerOptions options_;
  bool chose_address_ = false;  // the node IP was autodetected
  RealClock machine_clock_;
  OffsetClock clock_{machine_clock_};
  SystemRandom random_;
  metrics::Registry metrics_;
  BlockingPool blocking_;
  Env env_;
  TaskGroup parts_;
  WorkerCidrs ranges_;
  NodeIdentity identity_;
  std::unique_ptr<ServerList> servers_;
  std::map<std::string, std::unique_ptr<TunnelClient>> tunnels_;  // by server
  Signal changed_;                                                // calendar time or the CA changed
  std::unique_ptr<client::HttpClient> client_;
  std::unique_ptr<Worker> worker_;
};

}  // namespace

int run_agent(ServerOptions options) { return run_process<Agent>(std::move(options)); }

}  // namespace skiff::app
