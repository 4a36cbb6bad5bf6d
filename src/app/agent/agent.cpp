#include "agent/agent.hpp"

#include <boost/asio/signal_set.hpp>
#include <cstdio>
#include <filesystem>

#include "agent/identity.hpp"
#include "agent/offline_client.hpp"
#include "agent/server_list.hpp"
#include "cluster/encryption.hpp"
#include "cluster/join.hpp"
#include "cluster/shared_tokens.hpp"
#include "node/worker.hpp"
#include "process/data_dir.hpp"
#include "process/process.hpp"
#include "process/process_metrics.hpp"
#include "process/proxy_environment.hpp"
#include "process/supervision.hpp"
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
        supervision_({io.get_executor(), &clock_, &random_, &metrics_, &blocking_},
                     options_.data_dir, options_.node_name),
        env_(supervision_.env()),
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
      auto signaled = wait_for(&signals);
      if (chose_address_) {
        auto moved = watch_address(exit_code);
        co_await race(std::move(moved), std::move(signaled));
      } else {
        co_await std::move(signaled);
      }
      log::info("app", "stopping; pods keep running");
    }
    supervision_.stop_restarting();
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
    if (options_.node_ip == "127.0.0.1") {  // the machine had no link at startup
      while (own_address("skiff0").empty()) co_await clock_.sleep_for(3s);
    } else {
      co_await address_lost(&clock_, options_.node_ip, "skiff0", false);
    }
    log::info("app", "node IP address changed; restarting", {{"old_address", options_.node_ip}});
    *exit_code = kRestartExitCode;
  }

  Task<Result<void>> start() {
    SKIFF_CO_CHECK(make_data_dir(options_.data_dir));
    // If the previous process keeps running, a later step fails with a specific error.
    co_await wait_for_predecessor(env_.clock, options_.data_dir);
    free_space_if_full(options_.data_dir);
    choose_node_ip();
    servers_ = std::make_unique<ServerList>(env_, clock_, options_.servers,
                                            options_.data_dir + "/servers");
    SKIFF_CO_TRY(identity_, co_await find_identity());
    SKIFF_CO_CHECK(apply_settings());
    client_ = std::make_unique<client::HttpClient>(env_, identity_.access(options_.server),
                                                   "skiff-agent");
    supervision_.start(parts_, *client_, true);
    SKIFF_CO_CHECK(open_offline_cache());
    // Every agent caches what the pod network needs, so that static pods start without a server.
    client::Client* pods_client = client_.get();
    if (options_.autonomous) pods_client = offline_client_.get();
    worker_ =
        std::make_unique<Worker>(env_, options_, ranges_, *pods_client, offline_client_.get());
    SKIFF_CO_CHECK(co_await worker_->make(worker_identity()));
    SKIFF_CO_CHECK(co_await worker_->start(parts_));
    write_files();
    supervise(env_, "disk-reserve", parts_, [this](TaskGroup& group) {
      group.spawn("disk reserve", restore_reserve(env_, options_.data_dir));
    });
    supervise(env_, "certificates", parts_,
              [this](TaskGroup& group) { group.spawn("certificates", rotate_certificates()); });
    ServerList::Callbacks callbacks;
    callbacks.moved = [this] { move(); };
    callbacks.learned = [this] { open_tunnels(); };
    callbacks.time_set = [this] { changed_.notify_all(); };
    callbacks.ca_changed = [this](const std::string& ca_pem) { trust(ca_pem); };
    supervise(env_, "server-list", parts_, [this, callbacks](TaskGroup& group) {
      group.spawn("servers", servers_->follow(identity_.ca_pem, client_.get(), callbacks));
    });
    open_tunnels();
    parts_.spawn("slim down", trim_memory(&clock_));
    co_return Result<void>();
  }

  Result<void> open_offline_cache() {
    auto encryption = Encryption::open(env_, options_);
    if (!encryption && options_.encryption_keys_command.empty()) {
      log::warn("app", "replacing the key of the offline cache", {{"error", encryption.error()}});
      std::error_code ec;
      std::filesystem::remove(options_.data_dir + "/pki/encryption.keys", ec);
      encryption = Encryption::open(env_, options_);
    }
    if (!encryption) return encryption.error();
    offline_store_ = std::make_unique<OfflineStore>(
        env_, options_.data_dir + "/offline", (*encryption)->encryptor(), options_.autonomous);
    offline_store_->load();
    offline_client_ =
        std::make_unique<OfflineClient>(env_, *client_, *offline_store_, options_.node_name);
    supervise(env_, "offline-cache", parts_,
              [this](TaskGroup& group) { offline_client_->start(group); });
    return {};
  }

  // Returns the identity in the data directory, after renewing it if necessary and possible. Only a
  // node that has not joined yet waits for a server for long.
  Task<Result<NodeIdentity>> find_identity() {
    constexpr Duration kServerTimeout = 5s;
    auto known = load_node_identity(options_);
    const bool corrupt = !known && known.error().code == Code::invalid;
    if (corrupt && !options_.token.empty()) {
      log::warn("app", "the node's credentials are unusable; joining again",
                {{"error", known.error()}});
    } else if (!known && known.error().code != Code::not_found) {
      co_return known.error();
    }
    const bool has_settings = known && known->settings.is_object();
    const bool whole = has_settings && !known->serving.certificate_pem.empty();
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
      auto resolving = resolve_join_token(env_, options_.servers, options_.token, JoinRole::agent);
      SKIFF_CO_TRY(options_.token, co_await std::move(resolving));
      SKIFF_CO_TRY(const JoinToken token, JoinToken::parse(options_.token));
      cluster_id = token.cluster_id;
    }
    const Duration limit = has_settings ? kServerTimeout : Duration(24h);
    auto handshake = with_timeout(clock_, limit, "waiting for a server",
                                  servers_->handshake(std::move(cluster_id)));
    Result<api::Value> words = co_await std::move(handshake);
    // rotate_certificates() renews the certificates once a server is reachable.
    if (!words && words.error().code == Code::timeout && has_settings) {
      if (!whole) known->serving = known->client;  // lets the kubelet API listen until then
      co_return known;
    }
    if (!words) co_return words.error();
    options_.server = servers_->current();
    if (!known) co_return co_await join_as_node(env_, options_, std::move(*words));
    if (!has_settings) {
      known->settings = (*words)["settings"];
      SKIFF_CO_CHECK(save_node_settings(options_, known->settings));
    }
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
      supervise(env_, "tunnel " + server, parts_,
                [client = tunnel.get()](TaskGroup& group) { client->start(group); });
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
    if (options_.nameservers.empty()) options_.nameservers = s["cluster-dns"].as_string();
    if (s.has("disable")) options_.disable.push_back(s["disable"].as_string());
    if (options_.pod_network.empty()) options_.pod_network = s["pod-network"].as_string_or("plain");
    exempt_cluster_from_proxy(options_);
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

  Task<void> rotate_certificates() {
    constexpr Duration kRetry = 1min, kOutageRetry = 5s;
    bool moved = !identity_.has_addresses(options_);
    // A certificate that is not valid yet needs renewal too: the cluster's clock went back.
    const auto needs_renewal = [&] {
      return moved || !identity_.valid_at(clock_.wall()) || identity_.renew_at() <= clock_.wall();
    };
    for (std::string last_failure;;) {
      if (!needs_renewal()) {
        auto due = race(clock_.sleep_until_wall(identity_.renew_at()), clock_.wait_for_wall_step());
        co_await race(std::move(due), changed_.wait());
        continue;
      }
      auto fresh = co_await renew_node_identity(env_, options_, identity_, false);
      if (fresh) fresh->ca_pem = identity_.ca_pem;  // it may have changed meanwhile
      const Result<void> used = fresh ? adopt(*fresh) : fresh.error();
      if (used) {
        moved = false;
        last_failure.clear();
        log::info("app", "certificates renewed",
                  {{"next_renewal", format_time(identity_.renew_at())}});
      } else if (last_failure != used.error().message) {
        last_failure = used.error().message;
        log::error("app", "failed to renew certificates; retrying", {{"error", used.error()}});
      }
      // New certificates are already due if the CA is about to expire or this clock is ahead.
      if (!needs_renewal()) continue;
      const Code code = used ? Code::internal : used.error().code;
      const bool outage = code == Code::unavailable || code == Code::timeout;
      auto pause = clock_.sleep_for(outage ? kOutageRetry : kRetry);
      co_await race(std::move(pause), changed_.wait());
    }
  }

  // The kubeconfig is for skiff image, and is the spare copy of the node's credentials. A full disk
  // must not stop the agent, because only a running kubelet can free space.
  void write_files() const {
    const std::string kubeconfig =
        make_kubeconfig(identity_.ca_pem, "node", identity_.client, options_.server);
    const NodeRecord record{options_.node_name, ""};
    for (const Result<void>& written : {record.write(options_.data_dir),
                                        files::write_private(options_.kubeconfig(), kubeconfig)}) {
      if (!written)
        log::error("app", "failed to write a file; continuing", {{"error", written.error()}});
    }
  }

  Result<void> adopt(const NodeIdentity& fresh) {
    SKIFF_CHECK(client_->set_access(fresh.access(options_.server)));
    identity_ = fresh;
    write_files();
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
    if (offline_store_) co_await offline_store_->flush();
    client_.reset();
  }

  ServerOptions options_;
  bool chose_address_ = false;  // the node IP was autodetected
  RealClock machine_clock_;
  OffsetClock clock_{machine_clock_};
  SystemRandom random_;
  metrics::Registry metrics_;
  BlockingPool blocking_;
  Supervision supervision_;
  Env env_;
  TaskGroup parts_;
  WorkerCidrs ranges_;
  NodeIdentity identity_;
  std::unique_ptr<ServerList> servers_;
  std::map<std::string, std::unique_ptr<TunnelClient>> tunnels_;  // by server
  Signal changed_;                                                // calendar time or the CA changed
  std::unique_ptr<client::HttpClient> client_;
  std::unique_ptr<OfflineStore> offline_store_;
  std::unique_ptr<OfflineClient> offline_client_;
  std::unique_ptr<Worker> worker_;
};

}  // namespace

int run_agent(ServerOptions options) { return run_process<Agent>(std::move(options)); }

}  // namespace skiff::app
