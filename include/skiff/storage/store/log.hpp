// The Log interface, which makes commits durable. The store is its only caller. This module
// implements it in memory and on SQLite; the raft and etcd modules provide logs shared by several
// servers.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/storage/store/item.hpp"

namespace skiff::store {

// One written key as the log keeps it. Shares the bytes that readers see.
struct Record {
  ItemPtr item;           // `item->modified` is the record's revision
  Revision previous = 0;  // the version this one supersedes; 0: the key did not exist
  bool erase = false;     // the key is gone; `item` is its last state
  bool is_volatile = false;
  WallTime time{};  // when it was accepted, by the accepting server's clock
  Author author;    // null: not known
  // In append(): the next record belongs to the same transaction. Not stored.
  bool continued = false;
};
// Shared so that a log with a thread of its own need not copy. Never empty.
using Records = std::shared_ptr<const std::vector<Record>>;

// Where Ops are checked and given their revisions.
enum class LeaderRole : std::uint8_t {
  leader,    // by the local store
  follower,  // by the leader or an external datastore, through forward()
  none,      // no quorum or no connection: writes and barriers fail immediately
};

// A log's position after replay, or after its state was replaced.
struct Recovered {
  Revision revision = 0;   // at least the newest acknowledged revision; numbering continues from it
  Revision compacted = 0;  // oldest revision readable by history() and state()
  // Watches may not resume from before this: volatile records that readers saw may have been lost.
  Revision resumable = 0;
};

// Callbacks from a shared log to its store. Called on the event loop.
class LogListener {
 public:
  virtual ~LogListener() = default;
  // Durable records that were not appended by this store (or whose append was already given up), in
  // revision order, newer than all before. Published at once.
  virtual void deliver(Records records) = 0;
  // Replaces the whole state with a snapshot from another server. Watches end with Code::expired.
  virtual void replace(Recovered at, std::vector<Record> state) = 0;
  // Commits Ops forwarded by another server. Like commit(), but returns only revisions.
  virtual Task<std::vector<Result<Revision>>> commit_forwarded(std::vector<Op> ops) = 0;
  // Called when leader_role() may have changed. When it becomes LeaderRole::leader, all earlier
  // records have been delivered.
  virtual void leader_changed() = 0;
};

// Reads a key range at one revision page by page, reusing lookups between pages. Must be destroyed
// before its log.
class StateReader {
 public:
  virtual ~StateReader() = default;
  // Returns at most `limit` records (0: any number) in key order; none only at the end. Fails with
  // expired like state().
  virtual Task<Result<std::vector<Record>>> next(std::size_t limit) = 0;
};

// Use and destroy only on the event loop. Call close() first, except after a failure.
class Log {
 public:
  virtual ~Log() = default;

  using Recovered = store::Recovered;

  // Calls `each` on the loop for the newest version of every key that exists, in any order, then
  // returns the log's position. Its cost does not grow with history. Called once, before append.
  virtual Task<Result<Recovered>> replay(std::function<void(Record)> each) = 0;

  // Makes the records durable, in order, all or none; resolves when they are. Volatile records may
  // be written later and are dropped when superseded. Appends are not reordered; the caller may
  // have several in flight. After a failure nothing of the batch is readable in this process; the
  // next append tries again. Failures are Code::unavailable with a user-facing message. A shared
  // log may fail an append and later deliver() some or all of its transactions anyway.
  virtual Task<Result<void>> append(Records records) = 0;

  // Retained records of `range` with a revision in (after, until], oldest first, at most `limit`
  // (0: all) and the rest of the last one's revision. expired when `after` < compacted.
  virtual Task<Result<std::vector<Record>>> history(Range range, Revision after, Revision until,
                                                    std::size_t limit) = 0;
  // The versions that the keys of `range` had at revision `at`, in key order, at most `limit` (0:
  // all). expired when `at` < compacted. Volatile keys: as they were written last.
  virtual Task<Result<std::vector<Record>>> state(Range range, Revision at, std::size_t limit) = 0;
  // The paginated form of state(). An open reader holds back compaction of its revision until the
  // history reaches four times the retention limit.
  virtual std::unique_ptr<StateReader> read_state(Range range, Revision at);
  // Returns the versions that these records superseded, unordered, omitting compacted ones.
  virtual Task<Result<std::vector<Record>>> superseded_by(std::vector<Record> records);
  // Returns the oldest revision that the methods above can read. Thread-safe. compact(R) sets it to
  // R immediately, although disk space is freed later. Automatic retention (SqliteOptions) advances
  // it after appends, to the revision that superseded the newest dropped version. It does not
  // advance without writes. A crash may revert a compact(), but never to a revision whose data is
  // gone.
  virtual Revision compacted() const = 0;
  // The same for reads of `range` alone, and never later: the size limit spares small namespaces.
  virtual Revision compacted_in(const Range& /*range*/) const { return compacted(); }
  // The namespaces that have lost versions to the size limit since the last call. "" stands for the
  // keys that have none.
  virtual std::set<std::string> take_history_losers() { return {}; }

  // Records superseded at or before `revision` may be dropped from disk, in small steps between
  // appends. A log may defer this until the savings justify the writes.
  virtual Task<Result<void>> compact(Revision revision) = 0;

  // Everything appended so far is on disk when this resolves, volatile and relaxed records too.
  virtual Task<Result<void>> sync() = 0;

  // Flushes buffered records and closes the log. No call may follow.
  virtual Task<Result<void>> close() = 0;

  // --- Shared logs only. A single-server log is always LeaderRole::leader and never forwards or
  // delivers.

  virtual void attach(LogListener& /*listener*/) {}  // before replay; the listener outlives the log
  virtual LeaderRole leader_role() const { return LeaderRole::leader; }
  // Whether records can be committed without this store, so that barrier() has to ask.
  virtual bool may_lag() const { return false; }
  // Sends Ops, in order, to the leader or external datastore and returns a result for each. The
  // records arrive through deliver(), possibly later. With unavailable, the outcome is unknown
  // unless the message says that nothing was sent.
  virtual Task<std::vector<Result<Revision>>> forward(std::vector<Op> ops);
  // A revision at or after everything acknowledged anywhere before the call. The store waits until
  // it was delivered. Code::unavailable without a quorum.
  virtual Task<Result<Revision>> barrier();
  // Replaces the log's entire contents with `state`.
  virtual Task<Result<void>> replace(Recovered at, std::vector<Record> state);
};

// Returns a log that persists nothing.
std::unique_ptr<Log> make_memory_log();

enum class Durability : std::uint8_t {
  full,     // fsync before an append resolves
  relaxed,  // the operating system decides when: a power cut may lose the last seconds
};

// Encryption at rest of some keys' values. Thread-safe: logs call it on their own threads.
class Encryptor {
 public:
  virtual ~Encryptor() = default;
  virtual bool covers(std::string_view key) const = 0;
  virtual std::string encrypt(std::string_view key, std::string_view value) const = 0;
  // Decrypts a value. Fails with a user-facing message if no known key can.
  virtual Result<std::string> decrypt(std::string_view key, std::string_view encrypted) const = 0;
};

struct SqliteOptions {
  std::string path;  // the database file; its directory must exist
  Durability durability = Durability::full;
  // How long a volatile record may wait for the disk: the first append after this writes those that
  // have not been superseded. One that keeps being superseded (a Lease) is written once, when its
  // key is new, and again at close. The default slightly exceeds the Event TTL: most Events never
  // reach the disk, and a crash loses those of the last hour.
  Duration volatile_interval = std::chrono::minutes(61);
  // Retention of superseded versions on disk: dropped once older than `history` (0: age does not
  // matter). Once all together take more than `history_bytes` (0: no bound), the namespaces that
  // hold the most lose their oldest.
  Duration history = std::chrono::hours(24);
  std::size_t history_bytes = 256U << 20U;
  // A paginated state read scans all current versions, so each scan collects this many keys (at
  // most twice as many), at about 150 bytes each.
  std::size_t keys_per_scan = 256U << 10U;
  std::shared_ptr<const Encryptor>
      encryptor;  // null: no encryption, and encrypted values cannot be read
};

// Opens a SQLite database in WAL mode with its own thread. Blocks the caller for some milliseconds:
// checks that no other process holds the file, that it is a skiff database and that its format is
// known; replay() then checks every record it reads against its checksum. Every error includes a
// remedy. docs/internals/store.md describes the format.
Result<std::unique_ptr<Log>> open_sqlite_log(Env env, SqliteOptions options);

// Disk write statistics of a server's SQLite log since it was opened.
struct WriteSummary {
  std::uint64_t bytes = 0;    // total for the database and its WAL
  std::uint64_t per_day = 0;  // extrapolated bytes per day
  // Bytes of records by the first two segments of their keys ("core/pods"), most first.
  std::vector<std::pair<std::string, std::uint64_t>> records;
};
// Computes the summary from /metrics output, so that it also works remotely. All zero if the
// metrics are absent.
WriteSummary summarize_writes(std::string_view metrics, WallTime now);

}  // namespace skiff::store
