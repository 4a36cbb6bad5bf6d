// How a server relates to the other servers of its cluster: single server, Raft or external etcd.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/http/server.hpp"
#include "skiff/program/cmdutil/cluster_status.hpp"
#include "skiff/program/daemon/node_options.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "skiff/program/membership/options.hpp"
#include "skiff/storage/etcd/etcd.hpp"
#include "skiff/storage/store/cluster_version.hpp"

namespace skiff::membership {

using cmdutil::ClusterStatus;

// Under "/skiff/servers/NAME" in the store.
struct ServerRecord {
  std::string name;
  std::string id;  // decimal
  std::string address;
  std::string version;
  std::string advertised{};        // the URL for pods and agents, if it is not `address`
  std::uint64_t memory_limit = 0;  // bytes, at the server's last start; 0 if unknown

  static Result<ServerRecord> parse(std::string_view json);
  std::string to_json() const;
};

// For connections from one server to another.
http::TlsClientOptions peer_tls(const Identity& identity);
// The own view of the server at `address`, which has `timeout` to answer. `identity` outlives the
// task.
Task<Result<ClusterStatus>> peer_status(Env env, const Identity* identity, std::string address,
                                        Duration timeout);

// This server's current term as the leader. Call end() when the components that write under it are
// told to stop, so that a write of theirs cannot pass under a later term of the same server.
class LeadershipTerm final : public registry::Leadership {
 public:
  // `election` is null if the store's leader leads. Both outlive this.
  LeadershipTerm(const store::Store& store, const etcd::Election* election)
      : store_(store), election_(election), election_term_(election ? election->term() : 0) {}

  bool is_held() const override {
    if (ended_) return false;
    return election_ ? election_->is_leader() : store_.leader_role() == store::LeaderRole::leader;
  }
  store::Revision election_term() const override { return election_term_; }
  void end() noexcept { ended_ = true; }

 private:
  const store::Store& store_;
  const etcd::Election* election_;
  store::Revision election_term_;
  bool ended_ = false;
};

// Used on the event loop only. Outlives the store. Steps do nothing unless overridden.
class ClusterMembership {
 public:
  virtual ~ClusterMembership() = default;

  // Startup, in this order.

  // Before the identity is loaded: a joining server receives the cluster's CA here.
  virtual Task<Result<void>> prepare();
  // Returns the handler to serve at raft::kRaftPath before the store is opened, or null.
  virtual Result<http::Handler*> connect(const Identity& /*identity*/) { return nullptr; }
  virtual Result<std::unique_ptr<store::Log>> open_log(
      std::shared_ptr<const store::Encryptor> encryptor) = 0;
  // Returns once the store has a state that may be served: a joining server has received it, and
  // a damaged one is repaired. Fails if this server learns that it was removed.
  virtual Task<Result<void>> wait_for_state(store::Store* store);
  // `registry` outlives the tasks of start() and all requests.
  void set_registry(registry::Registry& registry) noexcept { registry_ = &registry; }
  // `removed` is called once if this server is removed from the cluster.
  virtual void start(TaskGroup& /*group*/, std::function<void()> /*removed*/) {}

  // Shutdown, in this order. After a failed startup, only stop() is certain to be called.

  virtual Task<void> leave_election();       // after the controllers have stopped
  virtual Task<void> transfer_leadership();  // before the port is closed, if the store is open
  virtual Task<void> stop();                 // after the store is closed

  // Whether this server knows that it was removed, now or in an earlier run. Valid after stop()
  // too.
  virtual bool was_removed() const { return false; }
  // Whether other servers can join and write to the datastore.
  virtual bool shared() const = 0;
  // Selects the server that runs the controllers. Null: the store's leader does.
  virtual etcd::Election* election() { return nullptr; }
  // Applies renewed certificates to connections between servers.
  virtual Result<void> set_identity(const Identity& /*identity*/) { return {}; }
  // Lets the datastore use the formats of `version`, which this build supports.
  virtual void set_cluster_version(ClusterVersion /*version*/) {}
  virtual Task<Result<void>> admit(ServerRecord record) = 0;
  virtual Task<Result<void>> remove(std::string name) = 0;
  // The datastore and its members, as seen by this server.
  virtual Task<ClusterStatus> report() = 0;
  // URL of the server whose report() is more complete, or "".
  virtual std::string leader_address() const { return ""; }
  // Fails if this member cannot do its part, even though it may still serve reads.
  virtual Result<void> check() const { return {}; }

 protected:
  registry::Registry* registry_ = nullptr;
};

// The implementation that the flags and the data directory select.
std::unique_ptr<ClusterMembership> make_membership(Env env, const daemon::NodeOptions& node,
                                                   const Options& options);

// Whether the data directory belongs to the only member of a Raft cluster. No other server can
// repair it, so it recovers like a single server. Blocks.
bool is_only_member(const std::string& data_dir);

// The keys of Events and Leases, which a server may lose.
std::vector<store::Range> expendable_keys();

// Detects that a server has lost its state, and says how to recover it. Both functions block.

// Fails if a server has used the data directory and its Raft log, its cluster keys or, without
// Raft, its database are gone. Starting would silently create a new cluster or split the existing
// one. The reason is store::kDamagedDatabase if only the database of a single server is gone.
Result<void> check_state_is_present(const daemon::NodeOptions& node);

// Appends to `error` how to recover the files in the server's pki directory.
Error with_key_advice(Error error);
// The same for the server's state.
Error with_recovery_advice(Error error, const daemon::NodeOptions& node);

}  // namespace skiff::membership
