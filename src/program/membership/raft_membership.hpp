// High availability with Raft: this server's identity (DATA_DIR/server.json), its replica of the
// log, and the member list (one store record per server) with its maintenance.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "skiff/program/membership/membership.hpp"
#include "skiff/storage/raft/http_network.hpp"
#include "skiff/storage/raft/raft.hpp"

namespace skiff::membership {

std::string membership_path(const std::string& data_dir);
raft::Id parse_id(const std::string& text);  // 0 if it is none

// DATA_DIR/server.json.
struct RaftMemberState {
  std::string name;
  raft::Id id = 0;
  bool joined_existing = false;  // joined a cluster rather than bootstrapping one
  bool joining = false;          // the join request is still unanswered
  bool removed = false;          // removed from the cluster; must not rejoin with this data
  // For when the Raft log is damaged. Cleared before another server is added, because a member that
  // wrongly continued alone would split the cluster.
  bool only_member = false;
  store::Revision only_member_at = 0;  // when it was; older records are those of former members

  // Whether this is the record of another server, from after `only_member_at`.
  bool is_later_join(const store::Item& item) const;

  // Fails with not_found for a standalone server's data directory.
  static Result<RaftMemberState> read(const std::string& data_dir);
  Result<void> write(const std::string& data_dir) const;
};

// Records give members their names. One whose ID is not in the Raft configuration is left over from
// a restore, a reset or a removal, and has no effect.
inline constexpr std::string_view kServerRecords = "/skiff/servers/";
std::vector<ServerRecord> server_records(const store::Store& store);

class RaftMembership final : public ClusterMembership {
 public:
  RaftMembership(Env env, daemon::NodeOptions node, Options options);

  // Whether `options` or the data directory select Raft.
  static bool is_selected(const daemon::NodeOptions& node, const Options& options);

  // Determines this server's ID, joining the cluster if it is new. Call before creating
  // certificates, because a joining server receives the cluster CA here.
  Task<Result<void>> prepare() override;
  // Makes the network, whose handler() is mounted at raft::kRaftPath before the log is opened.
  Result<http::Handler*> connect(const Identity& identity) override;
  Result<void> set_identity(const Identity& identity) override;
  Result<std::unique_ptr<store::Log>> open_log(
      std::shared_ptr<const store::Encryptor> encryptor) override;
  Task<Result<void>> wait_for_state(store::Store* store) override;

  // Writes this server's record, becomes a voter, maintains the kubernetes endpoints. `removed` is
  // called once, when this server is removed from the cluster.
  void start(TaskGroup& group, std::function<void()> removed) override;
  // Transfers leadership, to avoid an election delay. Call before closing the port.
  Task<void> transfer_leadership() override;
  // After the store was closed.
  Task<void> stop() override;

  // Writes a joining server's record and adds it to the Raft configuration.
  Task<Result<void>> admit(ServerRecord record) override;
  Task<Result<void>> remove(std::string name) override;
  Result<void> check() const override;
  void set_cluster_version(ClusterVersion version) override { log_->set_cluster_version(version); }
  Task<ClusterStatus> report() override;
  bool was_removed() const override { return me_.removed; }
  bool shared() const override { return true; }
  // https://... of the leader; "" when it is not known, or is this server.
  std::string leader_address() const override;
  // False only while a server that has just joined has yet to apply its own membership.
  bool has_caught_up() const;

 private:
  Result<std::unique_ptr<store::Log>> make_log(raft::RaftOptions options);
  void set_repair_options(raft::RaftOptions& o, const store::SqliteOptions& sqlite,
                          const store::RepairOptions& repair);
  void record_lost_branch(raft::Overruled what);
  Result<void> archive_lost_branch();
  Task<void> wait_until_verified();
  std::vector<std::string> members_in_contact(Duration leading_for) const;
  Result<void> check_new_directory() const;
  Result<void> check_joining_server(const ServerRecord& server) const;
  Task<Result<store::Revision>> write_record(ServerRecord record, store::Revision expect);
  Task<Result<void>> try_remove(std::string name, std::optional<raft::Id>* id);
  bool record_removal();
  Result<void> record_only_member();
  void update_only_member();  // logs a failure
  Task<void> register_member();
  Task<void> become_voter();
  Task<void> follow_smallest_voter();
  Task<void> watch_members(std::function<void()> removed);
  Task<void> reconcile_endpoints();
  std::optional<raft::PeerStatus> find(raft::Id id) const;

  Env env_;
  daemon::NodeOptions node_;
  Options options_;
  RaftMemberState me_;
  const store::Store* store_ = nullptr;  // set with wait_for_state(); valid while `log_` is
  bool first_start_ = false;
  int admissions_ = 0;  // admit() calls in progress
  std::string permanent_id_;
  std::string kept_in_;     // the directory of the database that is being replaced
  bool overruled_ = false;  // see raft::Overruled::log
  std::vector<std::string> replaced_members_;  // see find_replaced_members()
  std::unique_ptr<raft::HttpNetwork> network_;
  std::unique_ptr<http::Client> peers_;  // for readiness probes
  std::unique_ptr<raft::Entries> entries_;
  raft::RaftLog* log_ = nullptr;  // owned by the store
};

// The implementation for an external etcd.
std::unique_ptr<ClusterMembership> make_etcd_membership(Env env, const daemon::NodeOptions& node,
                                                        const Options& options);

inline bool path_exists(const std::string& path) {
  std::error_code ec;
  return std::filesystem::exists(path, ec);
}

}  // namespace skiff::membership
