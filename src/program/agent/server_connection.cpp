#include "skiff/program/agent/server_connection.hpp"

#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/renewal.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/protected_files.hpp"
#include "skiff/program/daemon/start_error.hpp"
#include "skiff/program/joining/credentials.hpp"
#include "skiff/program/joining/shared_token.hpp"
#include "skiff/program/joining/token.hpp"

namespace skiff::agent {
namespace {

Result<void> save_trusted_ca(const daemon::NodeOptions& options, const std::string& ca_pem) {
  return daemon::write_protected(options.data_dir + "/pki/ca.crt", ca_pem);
}

}  // namespace

ServerConnection::ServerConnection(Env env, OffsetClock& clock, const daemon::NodeOptions& options,
                                   const std::vector<std::string>& servers, std::string token)
    : env_(env),
      clock_(clock),
      options_(options),
      configured_(servers),
      token_(std::move(token)),
      server_(servers.front()),
      servers_(env, clock, servers, options.data_dir + "/servers"),
      changed_(env.executor),
      servers_changed_(env.executor) {}

Task<Result<void>> ServerConnection::open() {
  constexpr Duration kRetry = 2s;
  Result<NodeIdentity> found = co_await obtain_identity();
  while (!found && is_transient(found.error())) {
    log::warn("agent", "failed to obtain the node's certificates; retrying",
              {{"error", found.error()}});
    servers_.demote_current();
    co_await clock_.sleep_for(kRetry);
    found = co_await obtain_identity();
  }
  SKIFF_CO_TRY(identity_, std::move(found));
  client_ = std::make_unique<client::HttpClient>(env_, identity_.access(server_), "skiff-agent");
  co_return Result<void>();
}

void ServerConnection::start(TaskGroup& group, netlink::Ranges pod_cidrs,
                             std::function<void()> identity_changed) {
  pod_cidrs_ = std::move(pod_cidrs);
  identity_changed_ = std::move(identity_changed);
  write_files();
  supervise(env_, "certificates", group,
            [this](TaskGroup& tasks) { tasks.spawn("certificates", rotate_certificates()); });
  ServerList::Callbacks callbacks;
  callbacks.server_changed = [this] { switch_server(); };
  callbacks.list_changed = [this] { servers_changed_.notify_all(); };
  callbacks.clock_stepped = [this] { changed_.notify_all(); };
  callbacks.ca_changed = [this](const std::string& ca_pem) { set_trusted_ca(ca_pem); };
  supervise(env_, "server-list", group, [this, callbacks](TaskGroup& tasks) {
    tasks.spawn("servers", servers_.follow(identity_.ca_pem, client_.get(), callbacks));
  });
  supervise(env_, "tunnels", group, [this](TaskGroup& tasks) {
    tunnels_.clear();
    tasks.spawn("tunnels", open_tunnels(&tasks));
  });
}

// Returns the identity in the data directory, after renewing it if necessary and possible. Only a
// node that has not joined yet waits for a server for long.
Task<Result<NodeIdentity>> ServerConnection::obtain_identity() {
  constexpr Duration kServerTimeout = 5s;
  auto known = load_node_identity(options_);
  const bool corrupt = !known && known.error().code == Code::invalid;
  if (corrupt && !token_.empty()) {
    log::warn("agent", "the node's credentials are unusable; joining again",
              {{"error", known.error()}});
  } else if (!known && known.error().code != Code::not_found) {
    co_return known.error();
  }
  const bool has_settings = known && known->settings.is_object();
  const bool complete = has_settings && !known->serving.certificate_pem.empty();
  if (complete && known->valid_at(clock_.wall())) co_return known;
  if (!known && token_.empty()) {
    co_return Error{Code::bad_request,
                    "--token is required to join; run skiff token create --agent on a server"};
  }
  daemon::JoinWait wait(options_.data_dir);
  wait.report("connecting to " + server_);
  std::string cluster_id;
  if (known) {
    SKIFF_CO_TRY(cluster_id, pki::authority_id(known->ca_pem));
  } else {
    SKIFF_CO_TRY(token_, token_for_joining(options_, token_));
    SKIFF_CO_TRY(token_, co_await joining::resolve_join_token(env_, configured_, token_,
                                                              joining::JoinRole::agent, &wait));
    SKIFF_CO_TRY(const joining::JoinToken token, joining::JoinToken::parse(token_));
    cluster_id = token.cluster_id;
  }
  const Duration timeout = has_settings ? kServerTimeout : Duration(24h);
  Result<joining::ServerInfo> server_info = co_await with_timeout(
      clock_, timeout, "waiting for a server", servers_.handshake(std::move(cluster_id), &wait));
  // rotate_certificates() renews the certificates once a server is reachable. A refusal may
  // come from anyone on the network, so it must not keep the node's pods from starting either.
  if (!server_info && has_settings) {
    log::warn("agent", "starting without a server", {{"error", server_info.error()}});
    if (!complete) known->serving = known->client;  // lets the kubelet API listen until then
    co_return known;
  }
  if (!server_info) co_return server_info.error();
  server_ = servers_.current();
  wait.report("the node's certificates are not issued yet; on a server, run skiff kubectl get csr");
  if (!known)
    co_return co_await join_as_node(env_, options_, server_, token_, std::move(*server_info));
  if (known->ca_pem != server_info->ca) {  // the node's copy may have expired
    known->ca_pem = server_info->ca;
    if (const Result<void> saved = save_trusted_ca(options_, known->ca_pem); !saved)
      log::error("agent", "failed to save the CA certificates", {{"error", saved.error()}});
  }
  if (!has_settings) {
    known->settings = server_info->settings;
    SKIFF_CO_CHECK(save_node_settings(options_, known->settings));
  }
  if (complete && known->valid_at(clock_.wall())) co_return known;
  co_return co_await renew_node_identity(env_, options_, server_, std::move(*known), false);
}

// Each server opens connections of its own to kubelets.
Task<void> ServerConnection::open_tunnels(TaskGroup* group) {
  joining::TunnelOptions o;
  o.kubelet_host = options_.local_address();
  o.kubelet_port = options_.kubelet_port;
  o.pods = pod_cidrs_;
  for (;;) {
    for (const std::string& server : servers_.all()) {
      if (tunnels_.contains(server)) continue;
      o.server = server;
      tunnels_[server] =
          std::make_shared<joining::TunnelClient>(env_, o, identity_.access(server).tls);
      group->spawn("tunnel " + server, keep_tunnel(group->executor(), server));
    }
    co_await servers_changed_.wait();
  }
}

// A former server may only be unready for a moment, which must not end the streams in its tunnel.
Task<void> ServerConnection::keep_tunnel(Executor executor, std::string server) {
  const std::shared_ptr<joining::TunnelClient> tunnel = tunnels_.at(server);
  TaskGroup connections(executor);
  std::exception_ptr stopped;
  try {
    tunnel->start(connections);
    while (contains(servers_.all_and_former(), server)) co_await servers_changed_.wait();
  } catch (...) {
    stopped = std::current_exception();
  }
  tunnels_.erase(server);
  co_await ignore_cancellation();
  co_await connections.cancel_and_join();
  if (stopped) std::rethrow_exception(stopped);
}

void ServerConnection::switch_server() {
  server_ = servers_.current();
  const Result<void> switched = apply_identity(identity_);
  if (!switched)
    log::error("agent", "failed to switch to the new server", {{"error", switched.error()}});
}

// If the signing CA has changed, the node's certificates become due for renewal.
void ServerConnection::set_trusted_ca(const std::string& ca_pem) {
  log::info("agent", "the cluster's CA certificates changed");
  identity_.ca_pem = ca_pem;
  const Result<void> saved = save_trusted_ca(options_, ca_pem);
  for (const Result<void>& done : {saved, apply_identity(identity_)}) {
    if (!done) log::error("agent", "failed to apply the CA change", {{"error", done.error()}});
  }
  changed_.notify_all();
}

Task<void> ServerConnection::rotate_certificates() {
  constexpr Duration kRetry = 1min, kOutageRetry = 5s;
  bool addresses_changed = !identity_.has_addresses(options_);
  // A certificate that is not valid yet needs renewal too: the cluster's clock went back.
  const auto needs_renewal = [&] {
    return addresses_changed || !identity_.valid_at(clock_.wall()) ||
           identity_.renew_at() <= clock_.wall();
  };
  joining::count_renewal_errors(env_, 0);
  Backoff backoff(kOutageRetry, kRetry);
  for (std::string last_failure;;) {
    if (!needs_renewal() && !identity_.saved) {
      co_await clock_.sleep_for(kRetry);
      save_node_certificates(options_, identity_);
      if (identity_.saved) write_files();
      continue;
    }
    if (!needs_renewal()) {
      auto due = race(clock_.sleep_until_wall(identity_.renew_at()), clock_.wait_for_wall_step());
      co_await race(std::move(due), changed_.wait());
      continue;
    }
    auto renewed = co_await renew_node_identity(env_, options_, server_, identity_, false);
    if (renewed) renewed->ca_pem = identity_.ca_pem;  // it may have changed meanwhile
    const Result<void> applied = renewed ? apply_identity(*renewed) : renewed.error();
    if (!applied) joining::count_renewal_errors(env_, 1);
    if (applied) {
      addresses_changed = false;
      last_failure.clear();
      log::info("agent", "certificates renewed",
                {{"next_renewal", format_time(identity_.renew_at())}});
    } else if (last_failure != applied.error().message) {
      last_failure = applied.error().message;
      log::error("agent", "failed to renew certificates; retrying", {{"error", applied.error()}});
    }
    // New certificates are already due if the CA is about to expire or this clock is ahead.
    if (!needs_renewal()) {
      backoff.reset();
      continue;
    }
    const Code code = applied ? Code::internal : applied.error().code;
    const bool outage = code == Code::unavailable || code == Code::timeout;
    // Other errors may be temporary too, as when the certificate in use expired during a suspend.
    if (outage) backoff.reset();
    co_await race(clock_.sleep_for(outage ? kOutageRetry : backoff.next()), changed_.wait());
  }
}

// The kubeconfig is for skiff image, and is the spare copy of the node's credentials. A full disk
// must not stop the agent, because only a running kubelet can free space.
void ServerConnection::write_files() const {
  const std::string kubeconfig =
      joining::make_kubeconfig(identity_.ca_pem, "node", identity_.client, server_);
  const daemon::NodeRecord record{options_.node_name, ""};
  for (const Result<void>& written : {record.write(options_.data_dir),
                                      daemon::write_protected(options_.kubeconfig(), kubeconfig)}) {
    if (!written)
      log::error("agent", "failed to write a file; continuing", {{"error", written.error()}});
  }
}

Result<void> ServerConnection::apply_identity(const NodeIdentity& renewed) {
  SKIFF_CHECK(client_->set_access(renewed.access(server_)));
  identity_ = renewed;
  write_files();
  identity_changed_();
  for (const auto& [server, tunnel] : tunnels_) {
    SKIFF_CHECK(tunnel->set_tls(identity_.access(server).tls));
  }
  return {};
}

}  // namespace skiff::agent
