#include "skiff/program/membership/membership.hpp"

#include "raft_membership.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/version.hpp"
#include "skiff/storage/store/format.hpp"
#include "skiff/storage/store/repair.hpp"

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
    store::RepairOptions repair;
    repair.expendable = expendable_keys();
    repair.make_directory = std::bind_front(daemon::make_damaged_directory, node_.data_dir);
    return store::open_repairable_log(env_, std::move(sqlite), std::move(repair));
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
  const bool uses_raft = RaftMembership::is_selected(node, options);
  if (options.sqlite.durability != store::Durability::full && (uses_raft || options.uses_etcd())) {
    log::warn("membership",
              "--durability does not apply with Raft or etcd, which sync every write");
  }
  if (options.uses_etcd()) return make_etcd_membership(env, node, options);
  if (uses_raft) return std::make_unique<RaftMembership>(env, node, options);
  return std::make_unique<SingleServer>(env, node, options);
}

std::vector<store::Range> expendable_keys() {
  std::vector<store::Range> ranges;
  for (const api::Resource& resource : api::resources()) {
    if (resource.is_volatile) ranges.push_back(registry::key_range({&resource, "", "", ""}));
  }
  return ranges;
}

Result<void> check_state_is_present(const daemon::NodeOptions& node) {
  const std::string& directory = node.data_dir;
  const std::string datastore = daemon::NodeRecord::read(directory).datastore;
  // Both files are written only after a database was created.
  const bool had_database = !datastore.empty() || path_exists(directory + "/state.db-mark");
  if (!datastore.empty()) {
    for (const char* name : {"/pki/ca.crt", "/pki/ca.key", "/pki/service-account.key"}) {
      const Result<void> present = daemon::check_not_lost(directory + name);
      if (!present) return with_key_advice(present.error());
    }
  }
  if (datastore == "raft") {
    const Result<void> present = daemon::check_not_lost(directory + "/server.json");
    if (!present) return with_recovery_advice(present.error(), node);
  }
  // A member of a Raft cluster may get its database back from the others.
  if (!had_database || datastore == "raft") return {};
  const Result<void> present = daemon::check_not_lost(directory + "/state.db");
  if (present) return {};
  if (datastore != "sqlite") return with_recovery_advice(present.error(), node);
  return make_error(Code::invalid, store::kDamagedDatabase, present.error().message);
}

Error with_key_advice(Error error) {
  error.message +=
      "; copy the keys from a backup, another server or an encrypted snapshot; see "
      "docs/reference/repair.md#repair-a-key-by-hand";
  return error;
}

Error with_recovery_advice(Error error, const daemon::NodeOptions& node) {
  const std::string& data_dir = node.data_dir;
  const bool member = path_exists(data_dir + "/server.json") ||
                      daemon::NodeRecord::read(data_dir).datastore == "raft";
  if (member && !is_only_member(data_dir)) {
    error.message += "; if another server is intact, run skiff server remove " + node.node_name +
                     " there (or skiff server --cluster-reset, if the intact servers are no "
                     "majority), and rejoin this one (" +
                     store::kRejoinAdvice + "); if none is, move " + data_dir +
                     "/server.json and " + data_dir +
                     "/raft away, and start with --cluster-init after a restore";
  }
  for (const auto& feature : node.features) {
    const std::string advice = feature->recovery_advice(node);
    if (!advice.empty()) error.message += "; " + advice;
  }
  return error;
}

}  // namespace skiff::membership
