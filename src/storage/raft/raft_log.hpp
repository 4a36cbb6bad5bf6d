// The Raft log implementation. Each component owns its state:
//   Core              consensus                                    core.hpp
//   EntryWindow       entries in memory                            storage/entry_window.hpp
//   DiskQueue, Outbox pending writes, messages that wait for them  storage/disk_queue.hpp
//   LocalAppends      the local store's pending appends            local_appends.hpp
//   InnerLog          applies committed records to the database    storage/inner_log.hpp
//   Requests          requests to and from other servers           requests.hpp
//   LeadershipRounds  linearizable reads                           leadership_rounds.hpp
//   Transfers         snapshot transfers                           transfers.hpp
//   DiskLatency       duration of log writes on all servers        disk_latency.hpp
//   Peers             observed state of other servers              peers.hpp
//   StateDigest       count and hash of the live keys              comparison.hpp
// The methods that coordinate them are split across files:
//   raft_log.cpp       store::Log, start and stop
//   raft_steps.cpp     driving the core: disk writes, messages, timers
//   raft_apply.cpp     applying committed entries, log compaction
//   raft_requests.cpp  forwarded writes, linearizable reads
//   raft_members.cpp   membership changes, leadership, status
//   raft_snapshots.cpp sending and receiving snapshots
//   raft_integrity.cpp comparing the servers' state, repair
//   raft_recovery.cpp  lost entries, damaged files
//   raft_branches.cpp  committed entries that the majority has lost
#pragma once

#include "comparison.hpp"
#include "core.hpp"
#include "disk_latency.hpp"
#include "frames.hpp"
#include "leadership_rounds.hpp"
#include "local_appends.hpp"
#include "peers.hpp"
#include "requests.hpp"
#include "skiff/storage/store/data_keys.hpp"
#include "skiff/storage/store/history_erasure.hpp"
#include "storage/disk_queue.hpp"
#include "storage/entry_window.hpp"
#include "storage/inner_log.hpp"
#include "transfers.hpp"

namespace skiff::raft {

class RaftLogImpl final : public RaftLog, public store::ErasableLog {
 public:
  RaftLogImpl(Env env, RaftOptions options);
  ~RaftLogImpl() override;

  // store::Log
  Task<Result<Recovered>> replay(std::function<void(store::Record)> each) override;
  Task<Result<void>> append(store::Records records) override;
  Task<Result<std::vector<store::Record>>> history(store::Range range, store::Revision after,
                                                   store::Revision until,
                                                   std::size_t limit) override;
  Task<Result<std::vector<store::Record>>> state(store::Range range, store::Revision at,
                                                 std::size_t limit) override;
  store::Revision compacted() const override { return inner_.compacted(); }
  store::Revision compacted_in(const store::Range& range) const override {
    return inner_.compacted_in(range);
  }
  std::set<std::string> take_history_losers() override { return inner_.take_history_losers(); }
  Task<Result<void>> compact(store::Revision revision) override;
  Task<Result<void>> sync() override;
  Task<Result<void>> close() override;
  void attach(store::LogListener& listener) override { listener_ = &listener; }
  store::LeaderRole leader_role() const override;
  bool may_lag() const override { return true; }
  Task<std::vector<Result<store::Revision>>> forward(std::vector<store::Op> ops) override;
  Task<Result<store::Revision>> barrier() override;
  Task<Result<void>> replace(Recovered at, std::vector<store::Record> state) override;

  // store::ErasableLog
  Task<Result<void>> erase_versions(store::Erasures erasures, store::FileRewrite rewrite) override;

  // RaftLog
  RaftStatus status() const override;
  void set_cluster_version(ClusterVersion version) override { cluster_version_ = version; }
  Task<Result<void>> add(Server server) override;
  Task<Result<void>> promote(Id id) override;
  Task<Result<void>> remove(Id id) override;
  Task<Result<void>> transfer_leadership(Id to) override;
  Task<void> status_changed() override { co_await status_signal_.wait(); }
  Task<Result<void>> check_entries() override;
  bool has_damaged_entries() const override { return !entries_damage_.empty(); }
  Task<Result<std::string>> repair_entries() override;
  Task<Result<void>> check_inner(store::CheckScope scope) override;
  bool has_damaged_inner() const override;
  Task<Result<store::Repair>> repair_inner(store::Store* store) override;
  std::optional<store::Repair> inner_repair_at_start() const override;

 private:
  enum class ChangeType : std::uint8_t { add = 1, promote = 2, remove = 3, update_address = 4 };

  // raft_log.cpp
  Task<Result<Entries::Loaded>> prepare();
  Task<Result<Recovered>> replay_inner(const std::function<void(store::Record)>& each);
  Result<bool> has_other_voters() const;
  Task<Result<InnerLog::Handle>> flushed_inner();
  Task<Result<store::Record>> reset_cluster();
  Result<void> start_core();
  Result<Index> submit_records(std::span<const store::Record> records, store::Records decoded);
  Result<Index> submit_barrier();
  Task<Result<void>> snapshot_before_close();
  Error write_rejection() const;
  bool has_leader_contact() const;  // another server leads, and has sent a message recently
  bool is_stuck() const;            // a local failure keeps this server from applying entries

  // raft_steps.cpp
  void process_update(skiff_update& update, std::span<const Entry> input_entries = {},
                      Index input_first = 0);
  void process_entries(const skiff_update& update, std::span<const Entry> input_entries,
                       Index input_first);
  void truncate(Index from);
  void persist_state(const HardState& state);
  void send_core(const skiff_message& message);
  void announce_commit();
  void send_append(const skiff_message& message, const Server& to);
  void send_frame(FrameType type, Id to, std::string_view payload);
  void send_frame_to(FrameType type, const Server& to, std::string_view payload);
  void after_event();  // rearms the timer and notifies observers
  void state_changed();
  void arm_timer();
  Task<void> sleep_then_tick(TimePoint when);
  void tick();
  void adapt_election_timeout();
  void transfer_leadership_if_stuck();
  Task<void> write_loop();
  void write_failed(const Error& error);
  void on_written(const DiskQueue::Write& write);
  void receive(std::string bytes);
  void receive_frame(const FrameHeader& header, std::string_view payload);
  bool accept_frame(const FrameHeader& header);
  bool is_non_member(Id sender, const skiff_message& message) const;
  void receive_core(const FrameHeader& header, std::string_view payload);
  void receive_non_member(const FrameHeader& header, std::string_view payload);
  std::optional<Server> find(Id id) const;
  bool leading() const { return core_.leading(); }

  // raft_apply.cpp
  Task<void> apply_loop();
  Task<bool> apply_one();
  void apply_local_append(LocalAppends::Span span);
  void track_applied(const store::Record& record);
  void apply_servers(Index index);
  Task<Result<void>> apply_records(Index index);
  void start_flush();
  Task<void> flush_when_due();
  void compact_when_due();
  Task<void> compact_entries();
  Index min_match_index() const;
  unsigned trailing_entries(Index index);

  // raft_requests.cpp
  Task<Result<OpResults>> request_leader(FrameType type, std::string payload);
  Task<Result<OpResults>> forward_batch(std::vector<store::Op> ops);
  Task<Result<store::Revision>> confirm_leadership();
  void next_round();
  void receive_request(FrameHeader header, std::string_view payload);
  Task<void> handle_forward(FrameHeader header, std::uint64_t request, std::vector<store::Op> ops);
  Task<void> handle_read(FrameHeader header, std::uint64_t request);
  Task<void> handle_change(FrameHeader header, std::uint64_t request, ChangeType change_type,
                           Server server);
  void receive_response(std::string_view payload);
  void receive_confirm(const FrameHeader& header, std::string_view payload);
  void receive_confirmed(const FrameHeader& header, std::string_view payload);
  // Returns true if this server is leader but has yet to apply all earlier entries or be verified.
  bool is_catching_up() const {
    if (!leading() || closing_ || !integrity_problem_.empty()) return false;
    return applied_ < term_start_index_ || integrity_ == Integrity::unverified;
  }
  Task<bool> wait_until_writable();
  void respond(FrameType type, Id to, std::uint64_t request, const OpResults& results);

  // raft_members.cpp
  Task<Result<void>> change(ChangeType change_type, Server server);
  Task<Result<void>> change_as_leader(ChangeType change_type, Server server);
  Task<Result<void>> add_as_leader(Server server);
  Task<Result<void>> promote_as_leader(Id id);
  Task<Result<void>> remove_as_leader(Id id);
  Task<Result<void>> probe_majority_without(Id id);
  Task<Result<void>> probe_majority(Servers voters);
  Task<Result<void>> submit_servers(Servers servers);
  Task<Result<void>> catch_up(Id id);
  Task<Result<void>> transfer_and_wait(Id to);
  void members_changed();
  std::string local_failure() const;
  PeerStatus peer_status(const Server& server) const;

  // raft_addresses.cpp
  void update_addresses_when_due();
  Task<void> update_addresses();
  Servers with_current_addresses() const;
  std::string move_advice() const;  // "" unless this server has moved and has no leader
  void send_through_others(Id to, const std::string& frame);
  bool pass_on(const FrameHeader& header, const std::string& frame);

  // raft_snapshots.cpp
  void start_snapshot(Id to, Index wanted);
  Task<void> send_snapshot(Id to, Transfers::Outgoing outgoing);
  bool recently_active(Id id) const;
  bool is_down(Id id) const;  // on the leader
  Task<Result<void>> send_state(Id to, Transfers::Outgoing outgoing, bool repair);
  Result<void> check_state_read(const Digest& read, const Digest& expected);
  void send_chunk(Id to, OutgoingSnapshot& outgoing, SnapshotChunk chunk,
                  std::span<const store::Record> records, const store::Encryptor* encryptor);
  Task<Result<void>> wait_acked(Id to, Transfers::Outgoing outgoing,
                                std::size_t max_unacknowledged);
  Task<Result<void>> wait_installed(Id to, Transfers::Outgoing outgoing, std::string last);
  void receive_chunk(const FrameHeader& header, std::string_view payload);
  void receive_ack(const FrameHeader& header, std::string_view payload);
  void offer_snapshot(const FrameHeader& header);
  void acknowledge(Id to, const SnapshotChunk& chunk, std::uint64_t received);
  Task<void> install(std::shared_ptr<IncomingSnapshot> snapshot, bool contradicts);

  // raft_integrity.cpp
  bool damaged() const { return integrity_ == Integrity::damaged; }
  void set_integrity(Integrity integrity, std::string problem);
  void mark_damaged(const std::string& cause);
  void mark_damaged_if_repairable(const Error& error);
  void state_loaded(Index index);
  void adopt_snapshot(const IncomingSnapshot& snapshot);
  Task<void> repair(std::shared_ptr<IncomingSnapshot> snapshot);
  Task<void> replace_inner(std::shared_ptr<IncomingSnapshot> snapshot, bool contradicts);
  void send_to_leader(FrameType type, std::string_view payload);
  void request_comparison();
  void report_when_applied(Index index);
  void send_due_reports();
  void send_report(Index index);
  void apply_comparison_result(Integrity verdict, Index index);
  void receive_comparison(FrameType type, Id from, std::string_view payload);
  void send_to_member(FrameType type, Id to, std::string_view payload);
  void compare_when_due();
  void receive_report(Id from, Index index, const StateReport& report);
  Task<Result<void>> wait_until_verified(Id id);
  std::string integrity_problem_of(const Peer& peer) const;

  // raft_recovery.cpp
  const std::optional<Doubt>& doubt() const { return disk_.state().doubt; }
  bool has_lost_term() const { return doubt() && doubt()->term == kUnknown; }
  Task<Result<void>> recover_entries(Entries::Loaded* loaded);
  void begin_doubt();
  Position position_of(Index index) const;
  void set_doubt(std::optional<Doubt> doubt);
  void resolve_doubt();
  void inquire(const Servers& missing);
  bool admit_in_doubt(skiff_message& message);
  void receive_log_report(Id from, std::string_view payload);
  std::string doubt_problem() const;
  void answer_if_inquiry(Id from, const skiff_message& message);
  void resend_lost_entries(Id to, const skiff_message& rejection);

  // raft_branches.cpp
  bool admit_append(const CoreMessage& append);
  bool conflicts_with_applied(const CoreMessage& append) const;
  void note_conflict(Term term);
  bool contradicts_entries(const IncomingSnapshot& snapshot) const;
  void give_up_log();

  Env env_;
  RaftOptions options_;
  store::EncryptorPtr encryptor_ = options_.encryptor;  // with the data keys that were applied last
  ClusterVersion cluster_version_ = ClusterVersions::supported().oldest;
  store::LogListener* listener_ = nullptr;
  Signal apply_signal_;   // an entry may be ready to apply
  Signal change_signal_;  // the core's state may have changed
  Signal status_signal_;

  ThrottledLog throttled_log_;
  Core core_;
  EntryWindow entries_;
  DiskQueue disk_;
  Outbox outbox_;
  LocalAppends appends_;
  InnerLog inner_;
  Requests requests_;
  SeenRequests seen_;
  std::size_t requests_in_progress_ = 0;  // peer requests being handled
  LeadershipRounds rounds_;
  Transfers transfers_;
  Peers peers_;
  DiskLatency latency_;

  // Applying and compaction.
  Index applied_ = 0;
  store::Revision applied_revision_ = 0;
  bool flushing_ = false;
  bool compacting_ = false;
  std::size_t retained_for_lagging_ = 0;  // bytes of entries over `retain_bytes`

  // Integrity of the applied state.
  StateDigest digest_;
  Integrity integrity_ = Integrity::unverified;
  std::string integrity_problem_;  // set if disputed or damaged
  std::string damage_cause_;
  std::uint64_t nonce_ = 0;    // see StateReport
  Index loaded_index_ = 0;     // of the last snapshot installed
  int digest_mismatches_ = 0;  // consecutive reads of the inner log that did not match the digest
  std::set<Index> requested_reports_;
  TimePoint next_comparison_request_{};
  std::map<Index, Comparison> comparisons_;  // of this leadership
  std::optional<TimePoint> last_comparison_;
  bool comparison_wanted_ = false;

  // Lost entries and damaged files.
  std::uint64_t inquiry_nonce_ = 0;  // tells the reports to this process from earlier ones
  TimePoint next_inquiry_{};
  LogReports log_reports_;
  std::string entries_damage_;           // what a check has found
  std::uint64_t rewritten_through_ = 0;  // the last queued write that a repair has included
  Mutex entries_mutex_{env_.executor};   // held while `options_.entries` is written

  // Lost branches.
  struct LeaderEvidence {  // about the leader of `term`
    Term term = 0;
    Index first_commit = 0;     // the commit index of its first message
    bool has_majority = false;  // it has committed an entry of its term
    bool conflicts = false;     // it lacks an entry that this server has applied
  } evidence_;
  Index applied_at_start_ = 0;
  bool overruled_ = false;

  // Leadership.
  Term led_term_ = 0;  // see LogReport
  bool was_leading_ = false;
  TimePoint elected_{};
  Index term_start_index_ = 0;  // once this is applied, all earlier terms' commits are too
  std::optional<TimePoint> leader_contact_;
  std::string foreign_server_;  // see RaftStatus
  TimePoint foreign_until_{};
  bool removed_ = false;
  bool changing_ = false;  // a membership change is in progress
  TimePoint next_address_check_{};
  TimePoint next_transfer_attempt_{};
  struct PublishedState {  // last published by after_event()
    Id leader = 0;
    Term term = 0;
    store::LeaderRole leader_role = store::LeaderRole::none;
    bool operator==(const PublishedState&) const = default;
  } published_;

  bool started_ = false;
  bool closing_ = false;
  bool closed_ = false;
  std::string apply_error_;  // why the next entry cannot be applied, if it cannot
  std::optional<TimePoint> timer_deadline_;
  TaskGroup tasks_;
};

}  // namespace skiff::raft
