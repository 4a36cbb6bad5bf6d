// A server's part in the cluster's state: its membership, keys and store. It also has the HTTPS
// port, because a replicated store cannot open before its peers are connected.
#pragma once

#include "skiff/lib/http/threaded_server.hpp"
#include "skiff/program/daemon/exit_stack.hpp"
#include "skiff/program/membership/encryption.hpp"
#include "skiff/program/membership/lost_state.hpp"
#include "skiff/program/membership/membership.hpp"
#include "skiff/program/server/access_options.hpp"
#include "skiff/program/server/mux.hpp"
#include "skiff/storage/raft/raft.hpp"
#include "skiff/storage/store/repair.hpp"

namespace skiff::server {

// Use on the event loop.
class Datastore {
 public:
  // All options outlive this.
  Datastore(Env env, const daemon::NodeOptions& node, const membership::Options& options,
            const membership::CertificateOptions& certificates, const AccessOptions& access)
      : env_(env), node_(node), options_(options), certificates_(certificates), access_(access) {}

  // Reads the user's root keys, if there are any. Writes nothing. Blocks.
  Result<void> read_own_keys();
  // Joins the cluster if need be, and sets the members below. `exits` closes what was opened.
  Task<Result<void>> open(daemon::ExitStack* exits);
  // Passes the leadership on, and then closes the port. Does nothing if that is not open.
  Task<void> disconnect();
  // Runs until it is cancelled, which must happen before the store is closed.
  Task<void> page_out_periodically();
  // Announces a restore if the state has gone back in time. Call it before the API is served.
  // Without a quorum or with a full disk, it leaves that to watch_for_lost_state().
  Task<void> check_for_lost_state();
  // Runs until it is cancelled, like page_out_periodically().
  Task<void> watch_for_lost_state();
  // Ends when the process must restart; see raft::Overruled::log.
  Task<void> wait_until_overruled();
  // After open() has failed: whether the identity is loaded, the cause is a database that no other
  // server has, and exiting would not help.
  bool lacks_only_database() const { return lacks_only_database_; }
  bool has_database() const { return options_.uses_sqlite(); }

  membership::Identity identity;
  std::unique_ptr<membership::Encryption> encryption;
  std::unique_ptr<membership::ClusterMembership> membership;
  std::unique_ptr<store::Store> store;
  store::RepairableLog* database = nullptr;  // the store's log; null unless it is a single server's
  raft::RaftLog* raft_log = nullptr;         // the store's log, if it is a Raft member's
  Mux mux;
  std::unique_ptr<http::ThreadedServer> https;  // null unless it listens

 private:
  Result<void> with_advice(Result<void> result) const;
  Task<Result<void>> open_store();
  bool recovers_alone() const;
  Task<Result<void>> recover(Error failure);
  Task<Result<void>> announce_lost_state();
  Task<Result<std::vector<membership::LostState>>> find_later_states();
  Result<void> listen();
  Task<void> close_store();

  Env env_;
  const daemon::NodeOptions& node_;
  const membership::Options& options_;
  const membership::CertificateOptions& certificates_;
  const AccessOptions& access_;
  bool lacks_only_database_ = false;
  bool compares_copies_ = false;  // find_later_states() is due
};

}  // namespace skiff::server
