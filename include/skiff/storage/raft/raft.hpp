// A store::Log replicated across servers for high availability: Raft (Ongaro and Ousterhout, 2014;
// Ongaro's dissertation for pre-vote, check-quorum, membership and read index) on libraft's pure
// step function, with network, disk and time injected.
//
// A write is a batch of records. The leader's store validates it and assigns revisions; append()
// makes it one entry of the shared log, which a majority has on disk before append() resolves: one
// fsync on each server, however many records. Committed records go to the store above at once and
// to the `inner` log (this server's database, with history and compaction) in larger steps; entries
// are discarded only once the inner log has them on disk. See docs/internals/raft.md.
#pragma once

#include <chrono>
#include <compare>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/storage/store/cluster_version.hpp"
#include "skiff/storage/store/log.hpp"
#include "skiff/storage/store/repair.hpp"

namespace skiff::raft {

using Id = std::uint64_t;     // server ID: random, nonzero, never reused
using Term = std::uint64_t;   // counts elections; 0: before the first
using Index = std::uint64_t;  // log index, starting at 1; 0 means none

enum class Role : std::uint8_t {
  voter,    // replicates entries, votes and counts toward quorum
  standby,  // replicates entries without voting (a learner)
  spare,    // has no entries yet
};
std::string_view name_of(Role role) noexcept;

struct Server {
  Id id = 0;
  std::string address;  // peer URL: "https://10.0.0.1:6443"
  Role role = Role::voter;
  bool operator==(const Server&) const = default;
};
using Servers = std::vector<Server>;

// --- Injected dependencies, which the simulation replaces.

// One-way messages between servers. May lose, delay, repeat and reorder them, and may deliver
// garbage: frames carry a checksum, their sender and their receiver. Used on the loop.
class Network {
 public:
  using Receiver = std::function<void(std::string frame)>;
  virtual ~Network() = default;
  // False when the queue to that server is full: nothing was sent. Never waits.
  virtual bool send(const Server& to, std::string frame) = 0;
  // Sets the callback for incoming frames, which runs on the event loop. If empty, they are
  // dropped.
  virtual void set_receiver(Receiver receiver) = 0;
  // Sets the current peers. State for other servers may be released.
  virtual void set_peers(const Servers& peers) = 0;
};

struct Entry {
  enum class Kind : std::uint8_t { records = 1, barrier = 2, servers = 3 };
  Term term = 0;
  Kind kind = Kind::records;
  std::shared_ptr<const std::string> data;  // never null; records: see docs/internals/raft.md
};

// The end of a log. Elections order logs as this does.
struct Position {
  Term term = 0;
  Index index = 0;
  auto operator<=>(const Position&) const = default;
};
inline constexpr std::uint64_t kUnknown = 1ULL << 62U;  // above every term and index

// What a server may have acknowledged, but no longer has. While that matters, it does not stand for
// election, and votes only for a log that reaches `bound`. See "Lost entries" in
// docs/internals/raft.md.
struct Doubt {
  Term term = 0;        // it was in no later term; kUnknown: it has lost its term and vote
  Position bound;       // its log reached no further
  Position stored;      // its log certainly reached this far
  std::string servers;  // the newest configuration that it had, encoded; empty: not known
  bool operator==(const Doubt&) const = default;
  // Of a server that knows nothing about the log that it had.
  static Doubt total() { return {kUnknown, {kUnknown, kUnknown}, {kUnknown, kUnknown}, ""}; }
};

// State that must be persisted before the server sends further messages.
struct HardState {
  Term term = 0;
  Id vote = 0;                // whom it voted for in that term
  std::uint64_t cluster = 0;  // cluster ID (0: none yet); frames from other clusters are rejected
  Id self = 0;                // the server that owns these entries
  std::optional<Doubt> doubt{};
  bool operator==(const HardState&) const = default;
};

// The state up to `index` is in the inner log. index 0: there is none.
struct SnapshotMetadata {
  Index index = 0;
  Term term = 0;
  std::string servers;  // encoded, as of `index`
  Index servers_index = 0;
  store::Revision revision = 0;  // the inner log has at least this revision; 0: not known
};

// Durable storage of entries. Calls are made one at a time.
class Entries {
 public:
  struct Loaded {
    HardState state;
    SnapshotMetadata snapshot;
    Index first = 1;  // index of the first of `entries`, or the next index if empty
    std::vector<Entry> entries;
    Index committed = 0;  // a lower bound on the commit index
    // What load() found damaged, for the user. If set, rewrite() must precede any write().
    std::string damage{};
  };
  // One write. Parts are applied in this order.
  struct Batch {
    std::optional<HardState> state;
    std::optional<SnapshotMetadata> snapshot;
    bool restart = false;   // with `snapshot`: drop all entries and resume at snapshot->index + 1
    Index retain_from = 0;  // entries before this are no longer needed; 0: as before
    Index first = 0;  // index of the first of `entries`; existing entries from here on are replaced
    std::vector<Entry> entries;
    Index committed = 0;  // commit index, recorded with the batch
  };
  virtual ~Entries() = default;
  // Call once, before the first write. Returns what is intact, and changes nothing. If that may be
  // less than was written, because of damage or a torn write, the state has a doubt.
  virtual Task<Result<Loaded>> load() = 0;
  // All of it is durable when this resolves; a crash before may leave a prefix of the entries.
  // After a failure (Code::unavailable: no space, an I/O error) the same batch is given again
  // later.
  virtual Task<Result<void>> write(Batch batch) = 0;
  // Replaces everything with `content`, atomically. Returns where the previous files are kept.
  virtual Task<Result<std::string>> rewrite(Loaded content) = 0;
  // Reads back what was written, in small steps between other calls, and writes nothing. Returns
  // what is damaged, or "". An error means that the check could not be made.
  virtual Task<Result<std::string>> check() = 0;
  virtual Task<Result<void>> close() = 0;
};

struct EntriesOptions {
  std::string directory;                  // made when missing, mode 0700
  std::size_t segment_bytes = 4U << 20U;  // segment files are overwritten in place and recycled
  bool existed = false;                   // a log was written here, so finding none is damage
  // Returns a directory for damaged files, on the same file system. Called on another thread. If
  // not set, they are deleted.
  std::function<Result<std::string>()> make_damaged_directory{};
};
// Opens checksummed segment files and locks the directory. Each batch costs one write and one
// fdatasync.
Result<std::unique_ptr<Entries>> open_raft_entries(Env env, EntriesOptions options);
// Loads the data keys in a stopped server's entries into `encryptor`. Call it before reading the
// inner log, which may have them only under a former root key. Blocks.
Result<void> read_data_keys(const std::string& directory, const store::Encryptor* encryptor);
// Returns, in order, the records in a stopped server's entries that its inner log lacks, which ends
// at `revision`. Like Start::reset, it includes entries that are not known to be committed, because
// the stored commit index lags behind acknowledged writes. Fails if records are missing. Blocks.
Result<std::vector<store::Record>> read_unapplied_records(const std::string& directory,
                                                          store::Revision revision,
                                                          const store::Encryptor* encryptor);

// --- The log.

enum class Start : std::uint8_t {
  // Without existing entries, starts a single-server cluster from the inner log's state. Otherwise
  // resumes.
  bootstrap,
  // Without existing entries, waits for a leader, on which add() must be called. Otherwise resumes.
  join,
  // Disaster recovery after permanent quorum loss: continues as a single-server cluster with all
  // local entries. The cluster gets a new ID, so that former members are rejected.
  reset,
};

// What is known about a server's copy of the state. Only a verified server accepts writes and
// barriers. All of them vote and store entries.
enum class Integrity : std::uint8_t {
  unverified,  // not compared with the other servers since it was loaded
  verified,
  disputed,  // differs from another server's, and no majority decides; nothing is replaced
  damaged,   // unreadable, or differs from the majority's; a verified leader replaces it
};

// Which files of a server have committed writes that the majority lacks, because that went back in
// time. See "Lost branches" in docs/internals/raft.md.
enum class Overruled : std::uint8_t {
  database,  // it is about to be replaced, and the entries stay
  log,       // the server takes no further part; it must start again without entries and database
};

struct RaftOptions {
  Id id = 0;
  std::string address;
  // The address of any other member, or "". A server that has moved asks it to pass messages on.
  std::string seed;
  Start start = Start::bootstrap;
  bool only_member = false;           // counts only if the entries have lost their configuration
  std::unique_ptr<store::Log> inner;  // for example SQLite with Durability::relaxed
  Network* network = nullptr;         // outlives the log
  Entries* entries = nullptr;         // outlives the log, which closes it
  std::shared_ptr<const store::Encryptor> encryptor;  // encrypts values in entries and in transit
  // Why the inner log could not be opened, if it is damaged. `inner` is then a placeholder.
  std::optional<Error> inner_open_error;
  // Called before a repair, after the inner log was destroyed. Moves its files away and opens an
  // empty one; called again if it fails. If not set, the inner log is overwritten.
  std::function<Result<std::unique_ptr<store::Log>>()> recreate_inner;
  // Called with a text for the user when damaged entries were rewritten during replay().
  std::function<void(std::string)> on_entries_repaired;
  // Called with the cause when a damaged inner log was replaced by another server's state.
  std::function<void(std::string)> on_inner_replaced;
  // Called while the listener still has this server's state. If not set, nothing looks for that.
  std::function<void(Overruled)> on_overruled;
  // For the part of a received snapshot that is too large for memory. If empty, all of it is held.
  std::string spool_directory;

  // A follower starts an election after one to two timeouts without a leader's message. A leader
  // steps down after one timeout without contact to a majority. Failover takes two to four
  // timeouts. Where the timeout covers disk writes, it is raised to three times the duration of the
  // slowest recent write on any server.
  Duration election_timeout = std::chrono::milliseconds(450);
  Duration heartbeat = std::chrono::milliseconds(150);
  // For forward(), barrier() and membership changes.
  Duration request_timeout = std::chrono::seconds(10);
  // Between comparisons of the servers' state while all are verified.
  Duration comparison_interval = std::chrono::seconds(10);

  // Bytes of entries retained, in memory and on disk, for lagging followers; those further behind
  // get a snapshot. While a responsive follower is catching up or receiving a snapshot, the second
  // limit or the snapshot's size applies instead. That doubles with each further snapshot it needs
  // (2x, 4x, 8x), or it might never catch up with a busy cluster. An eighth of the memory is the
  // most.
  std::size_t retain_bytes = 8U << 20U;
  std::size_t lagging_retain_bytes = 64U << 20U;
  // Records are buffered for the inner log until they reach this size or age. Meanwhile they are
  // durable in the Raft entries.
  std::size_t apply_bytes = 1U << 20U;
  Duration apply_interval = std::chrono::minutes(10);
  std::size_t max_entry_bytes = 1U << 20U;  // a larger batch becomes several entries
  // Limit on uncommitted data; too_many_requests if exceeded.
  std::size_t max_pending_bytes = 64U << 20U;
  std::size_t max_requests = 1024;  // concurrent forwarded requests, inbound or outbound
  std::size_t snapshot_chunk_bytes = 512U << 10U;
};

struct PeerStatus {
  Server server;
  bool self = false;
  bool leader = false;
  // For other servers, these are known only on the leader.
  Index matched = 0;                     // highest replicated index
  std::uint64_t lag = 0;                 // entries behind
  std::optional<Duration> last_contact;  // empty: never
  bool receiving_snapshot = false;
  bool healthy = false;
  std::string failure;  // the reason, if unhealthy
};

struct RaftStatus {
  Id id = 0;
  std::uint64_t cluster = 0;
  std::string state;  // leader, follower, candidate, joining, removed or stopped
  Term term = 0;
  Id leader = 0;    // 0: not known
  Index first = 0;  // of the retained entries
  Index last = 0;
  Index committed = 0;
  Index applied = 0;
  Index snapshot = 0;
  store::Revision revision = 0;  // applied
  std::size_t entry_bytes = 0;   // in memory
  bool quorum = false;           // writes are possible as far as this server knows
  std::string failure;           // the current problem, for example a full disk
  Integrity integrity = Integrity::unverified;
  bool lost_entries = false;  // it lacks entries that it had stored, so its state may be older
  bool overruled = false;     // see Overruled::log
  // The address of a server of another cluster that has sent messages in the last ten seconds.
  std::string foreign_server;
  std::vector<PeerStatus> servers;
};

// Extends the store::Log contract: call append() only while leader_role() is `leader`; forward()
// and barrier() work on any server. Call attach() before replay(). close() transfers leadership
// first. Use only on the event loop.
//
// If the inner log is damaged or older than the entries, replay() fails unless another voter
// exists. Otherwise it yields an empty state, which must not be served, until a repair calls
// replace(). The same holds for entries that were stored and are lost, except with Start::reset.
// Both failures have the reason store::kDamagedDatabase.
class RaftLog : public store::Log {
 public:
  virtual RaftStatus status() const = 0;
  // Selects the formats of what is written and sent from now on. Until the first call, they are
  // those of the oldest supported version.
  virtual void set_cluster_version(ClusterVersion version) = 0;

  // Membership changes may be requested on any server and are forwarded to the leader. They fail
  // with conflict while another is in progress, and with unavailable if there is no leader or the
  // outcome is unknown (check status()).
  //
  // add() creates a standby, which receives a snapshot and then all entries. It is idempotent for
  // the same address, and fails with already_exists if another server has the ID or address.
  virtual Task<Result<void>> add(Server server) = 0;
  // Waits until the standby has nearly caught up, then makes it a voter. Fails with not_found or
  // unavailable.
  //
  // promote() and remove() fail with invalid, and change nothing, unless a majority of the
  // resulting voters first acknowledges a new entry.
  virtual Task<Result<void>> promote(Id id) = 0;
  // A leader that is being removed transfers leadership first. Fails with invalid for the last
  // voter.
  virtual Task<Result<void>> remove(Id id) = 0;
  // Transfers leadership to the voter `to`, or to the most up-to-date voter if 0, and waits for a
  // new leader. Fails if it does not take over, or if no leader appears within the election
  // timeout, but at least two and at most five seconds.
  virtual Task<Result<void>> transfer_leadership(Id to) = 0;

  // Both are as in store::RepairableLog, for the entries. repair_entries() rewrites them from
  // memory, and returns a text for the user.
  virtual Task<Result<void>> check_entries() = 0;
  virtual bool has_damaged_entries() const = 0;
  virtual Task<Result<std::string>> repair_entries() = 0;

  // The same for an inner log that is a store::RepairableLog. `store` owns this log. Damage that
  // needs another server's state is repaired without these calls.
  virtual Task<Result<void>> check_inner(store::CheckScope scope) = 0;
  virtual bool has_damaged_inner() const = 0;
  virtual Task<Result<store::Repair>> repair_inner(store::Store* store) = 0;
  virtual std::optional<store::Repair> inner_repair_at_start() const = 0;

  // Waits for the next change of leader, membership or health.
  virtual Task<void> status_changed() = 0;
};

// Fails with invalid on bad options. All other errors are reported by replay().
Result<std::unique_ptr<RaftLog>> make_raft_log(Env env, RaftOptions options);

// Generates a server ID.
Id random_id(Random& random);

}  // namespace skiff::raft
