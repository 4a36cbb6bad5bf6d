#include "skiff/program/membership/membership.hpp"

#include "etcd_membership.hpp"
#include "raft_membership.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/program/daemon/version.hpp"

namespace skiff::membership {
namespace {

class SingleServer final : public ClusterMembership {
 public:
  SingleServer(Env env, daemon::NodeOptions node, Options options)
      : env_(env), node_(std::move(node)), options_(std::move(options)) {}

  Result<std::unique_ptr<store::Log>> open_log(
      std::shared_ptr<const store::Encryptor> encryptor) override {
    if (!options_.uses_sqlite()) return store::make_memory_log();
    store::SqliteOptions sqlite = options_.sqlite;
    sqlite.encryptor = std::move(encryptor);
    return store::open_sqlite_log(env_, std::move(sqlite));
  }
  bool shared() const override { return false; }
  Task<Result<void>> admit(ServerRecord /*record*/) override {
    co_return Error{Code::conflict, "cannot add a server to a single-server cluster"};
  }
  Task<Result<void>> remove(std::string /*name*/) override {
    co_return Error{Code::conflict, "cannot remove a server from a single-server cluster"};
  }
  Task<ClusterStatus> report() override {
    const auto error = registry_->store().append_error();
    ClusterStatus out{.datastore = options_.datastore.to_string(), .quorum = true};
    out.servers.push_back({.name = node_.node_name,
                           .address = node_.own_url(),
                           .role = "alone",
                           .self = true,
                           .healthy = !error,
                           .version = daemon::kubernetes_version(),
                           .lag = 0,
                           .error = error ? error->message : ""});
    co_return out;
  }

 private:
  Env env_;
  daemon::NodeOptions node_;
  Options options_;
};

}  // namespace

http::TlsClientOptions peer_tls(const Identity& identity) {
  http::TlsClientOptions tls;
  tls.ca_pem = identity.ca_pem;
  tls.identity = {identity.peer.certificate_pem, identity.peer.key_pem};
  tls.server_name = "kubernetes";  // in every server's certificate
  return tls;
}

Task<Result<ClusterStatus>> peer_status(Env env, const Identity* identity, std::string address,
                                        Duration timeout) {
  http::Client client(env,
                      http::ClientOptions{.tls = peer_tls(*identity), .connect_timeout = timeout});
  SKIFF_CO_TRY(const auto response,
               co_await client.request(
                   {.url = address + "/skiff/v1/status?local=true", .timeout = timeout}));
  if (response.status == 200) co_return api::parse_record<ClusterStatus>(response.body);
  co_return unavailable(fmt::format("it answers with HTTP status {}", response.status));
}

Task<Result<void>> ClusterMembership::prepare() { co_return Result<void>(); }
Task<Result<void>> ClusterMembership::wait_for_state(store::Store* /*store*/) {
  co_return Result<void>();
}
Task<void> ClusterMembership::leave_election() { co_return; }
Task<void> ClusterMembership::transfer_leadership() { co_return; }
Task<void> ClusterMembership::stop() { co_return; }

std::unique_ptr<ClusterMembership> make_membership(Env env, const daemon::NodeOptions& node,
                                                   const Options& options) {
  if (options.uses_etcd()) return std::make_unique<EtcdMembership>(env, node, options);
  if (RaftMembership::is_selected(node, options))
    return std::make_unique<RaftMembership>(env, node, options);
  return std::make_unique<SingleServer>(env, node, options);
}

}  // namespace skiff::membership
