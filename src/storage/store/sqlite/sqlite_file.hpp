// The database file behind the SQLite log, as its writer sees it: synchronous, one thread at a
// time. docs/internals/store.md describes the tables and why they look like this.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "history_floors.hpp"
#include "skiff/lib/base/accounts.hpp"
#include "skiff/storage/store/data_keys.hpp"
#include "skiff/storage/store/history_erasure.hpp"
#include "skiff/storage/store/repair.hpp"
#include "skiff/storage/store/streamed_state.hpp"
#include "sqlite/append_fate.hpp"
#include "sqlite/sqlite_base.hpp"
#include "sqlite/sqlite_reader.hpp"
#include "sqlite/write_meter.hpp"

namespace skiff::store {

// The state after a transaction, and where that ends in the write-ahead log.
struct MarkedState {
  StateDigest digest;
  WalEnd end;
};

// PATH-mark: the newest revision that was known to be on disk, written after every durable append
// and never synced. A write-ahead log that recovers less than this has lost something.
class DurableRevisionFile {
 public:
  DurableRevisionFile(std::shared_ptr<MeteredVfs> vfs, std::string path);
  DurableRevisionFile(const DurableRevisionFile&) = delete;
  DurableRevisionFile& operator=(const DurableRevisionFile&) = delete;
  ~DurableRevisionFile();

  std::optional<Revision> read();
  static std::optional<Revision> decode(std::string_view contents);
  void write(Revision revision);  // best effort
  // An independent second part, which only a salvage reads.
  static std::optional<MarkedState> decode_state(std::string_view contents);
  void write_state(const MarkedState& state);
  void remove();

 private:
  bool open();
  std::shared_ptr<MeteredVfs> vfs_;
  std::string path_;
  std::unique_ptr<char[]> memory_;
  sqlite3_file* file_ = nullptr;  // null: not open
  bool failed_ = false;
};

bool is_expendable(const RepairOptions& options, std::string_view key);

class SqliteFile final : private Connection {
 public:
  static Result<std::unique_ptr<SqliteFile>> open(SqliteOptions options,
                                                  std::shared_ptr<DiskState> disk,
                                                  WriteMeter* meter = nullptr);
  ~SqliteFile();

  Log::Recovered recovered() const noexcept { return recovered_; }
  Revision revision_at_start() const noexcept {
    return recovered_.resumable == 0 ? recovered_.revision : newest_on_disk_;
  }
  // A connection for another thread; destroyed before this is closed.
  Result<std::unique_ptr<SqliteReader>> reader();

  // Reads the age of the oldest block, without which an idle history does not expire.
  Result<void> open_history();
  // Reads the record of the data keys. Call it before other records are read or appended.
  Result<void> load_keys();

  // One transaction, durable on return. With `flush`, volatile records that have waited long enough
  // begin to be written too. If `fate` turns out to be a withdrawal, the append fails, and its rows
  // are removed: at once, or else before any other change.
  Result<void> append(const std::vector<Record>& records, bool flush, AppendFate* fate = nullptr);
  bool has_withdrawn_rows() const noexcept { return !withdrawn_rows_.empty(); }
  // Appends volatile records up to reserved_revision(), without I/O.
  void buffer(const std::vector<Record>& records);
  Revision reserved_revision() const noexcept {
    return metadata_.clean ? 0 : metadata_.reserved_revision;
  }
  // Writes buffered records and syncs.
  Result<void> sync();

  // Replaces all contents with `state`, in which the data keys come first; durable on return.
  Result<void> replace(const Log::Recovered& at, const StateSource& state);

  // history() and state() need not read before `target` any more.
  void set_compaction_target(Revision target) noexcept {
    compaction_target_ = std::max(compaction_target_, target);
  }
  Revision compacted() const noexcept { return std::max(metadata_.compacted, compaction_target_); }
  HistoryFloors floors() const;  // compacted() is the newest of them
  // The namespaces that have lost versions to the size limit since the last call.
  std::set<std::string> take_history_losers() { return std::exchange(history_losers_, {}); }
  // Sets a function that gets the floors of a transaction before it commits, and so before another
  // connection can miss the versions that it drops. The commit may still fail.
  void before_compaction(std::function<void(const HistoryFloors&)> notify) {
    before_compaction_ = std::move(notify);
  }
  // Pins `revision` for a reader: retention keeps it until the history reaches four times the
  // limit. 0 releases the pin.
  void pin(Revision revision) noexcept { pinned_revision_ = revision; }
  // Returns true if there are enough superseded versions to archive or drop.
  bool compaction_due(WallTime now) const noexcept;
  // The compaction work that remains: releasing free pages, or archiving and dropping versions.
  enum class RemainingWork { nothing, space, versions };
  // Runs one bounded step, which becomes durable with the next append.
  Result<RemainingWork> compact_step(WallTime now);
  // See ErasableLog. Fails with unavailable if another connection is reading.
  Result<void> erase_versions(const Erasures& erasures, FileRewrite rewrite, WallTime now);

  int wal_pages() const noexcept { return wal_pages_; }
  bool checkpoint_due() const noexcept;
  Result<CheckpointResult> checkpoint();
  // Call when the reader has checkpointed the whole WAL.
  void checkpoint_completed() noexcept { wal_pages_ = vacuumed_pages_ = 0; }

  // Writes buffered records and closes. The destructor does not, and leaves the same state as a
  // crash.
  Result<void> close();

  std::int64_t size_in_bytes();

  // --- Repair. Call open_descriptor() first.

  Result<void> open_descriptor();
  // Checks the header and the write-ahead log on the disk, and that the path names this file.
  Result<void> verify_files();
  // Replay follows the links and flags of rows that it skips, and the digest lacks the newest rows.
  Result<void> verify_uncovered_rows();
  // Looks for writes behind a damaged frame of the write-ahead log, which PATH-mark may not know
  // of. Fails if they were durable. With relaxed durability, a power cut leaves the same; the
  // result is then the damage to report, and recovered() skips their revisions.
  Result<std::optional<Error>> check_discarded_writes();
  struct Salvaged {
    std::vector<Record> state;
    std::vector<std::string> dropped;  // keys
  };
  // Returns the current versions, unless one is lost that is not expendable.
  Result<Salvaged> salvage(const RepairOptions& repair);
  // Puts a new database with `state`, and the history if that is intact, at this one's path.
  // Returns the directory that keeps the old files. No other connection may be reading. Afterwards,
  // and after some failures, this object refuses writes; the call can be repeated.
  Result<std::string> rewrite(const RepairOptions& repair, Revision revision,
                              std::vector<Record> state);
  Result<void> remove_staged();  // what an interrupted rewrite() has left
  void refuse_writes() noexcept { refuses_writes_ = true; }

 private:
  friend class SqliteCheck;

  // A volatile record that is not on disk.
  struct BufferedRecord {
    Record record;
    Revision on_disk = 0;  // the key's version on disk; 0: none
    bool renewed = false;  // superseded another one since the last flush
  };
  // A transaction's changes to `buffered_`, applied when it commits. An empty value removes the
  // key.
  using BufferChanges = std::unordered_map<std::string_view, std::optional<BufferedRecord>>;
  struct Row {
    const Record* record;
    Revision previous;
  };
  // A record in the tail of `records`, which may supersede another.
  struct TailRow {
    Revision revision;
    Revision previous;
    std::int64_t time;
    unsigned flags;
  };
  // Rolled back with a failed transaction.
  struct DigestState {
    RowDigest current;                 // of all rows
    RowDigest stored;                  // as it is on disk
    Revision archived_revision = 0;    // Metadata's, which the table repeats
    std::size_t uncovered = 0;         // rows and pages appended after `stored`
    bool due = false;                  // `stored` is no longer true
    bool has_table = false;            // with room for both digests
    std::optional<StateDigest> state;  // empty: it must be computed from the rows
    bool open = false;                 // Metadata's, which the table repeats
  };
  // What a step of compaction does, applied when it commits.
  struct HistoryChange {
    Metadata metadata;
    HistoryFloors floors;
    std::set<std::string> losers;  // namespaces
    bool more = false;             // another step is due
  };
  // A pass over the blocks of a history that exceeds its size. Amounts are in bytes.
  struct SharingPass {
    std::int64_t cursor = 0;  // the last block that was visited
    std::int64_t counted_bytes = 0;
    std::int64_t last_block = 0;  // that is not exempt
    Holdings held, exempt;
    std::optional<Holdings> losses;  // those still due; empty while it counts
  };

  SqliteFile(std::shared_ptr<const SqliteOptions> options, std::shared_ptr<MeteredVfs> vfs,
             WriteMeter* meter);
  Result<void> connect();
  Result<void> check_format(std::int64_t& format);
  Result<void> create();
  Result<void> run_script(const std::string& sql, std::string_view operation);
  Result<void> prepare();
  Result<Revision> load_metadata();
  Result<void> check_durable_revision(Revision newest);

  using RowVisitor = std::function<Result<void>(const RawRecord&, const RowLinks&)>;
  Result<void> scan_rows(Revision after, const RowVisitor& visit);
  Result<RowDigest> verify_rows(Revision after);
  Result<void> write_staged(const RepairOptions& repair, Revision revision,
                            std::vector<Record> state);
  // These fill a new database. They fail if a part of the history of `from` is damaged.
  Result<void> fill_with_history(SqliteFile& from, const RepairOptions& repair, Revision revision,
                                 const std::vector<Record>& state);
  Result<void> copy_rows(SqliteFile& from, const RepairOptions& repair,
                         const std::vector<Record>& state);
  Result<void> copy_blocks(SqliteFile& from, Metadata& metadata);
  Result<bool> empty_wal();
  Result<void> check_writable() const;

  Result<void> load_digest();
  void add_to_digest(const RowLinks& row, std::size_t bytes);
  int delete_row(Revision revision);
  std::optional<StateDigest> compute_state_digest();
  int write_digest();
  void mark_state();

  const BufferedRecord* find_buffered(const BufferChanges& changes, std::string_view key) const;
  void plan_write(const Record& record, BufferChanges& changes, std::vector<Row>& rows) const;
  enum class FlushScope { due, all };
  void queue_flush(FlushScope scope);
  std::vector<ItemPtr> take_flush(std::size_t limit);
  static BufferChanges removal_of(const std::vector<ItemPtr>& flush);
  void apply(BufferChanges changes);
  Result<void> remove_withdrawn();
  Result<void> flush_all();
  Result<void> mark_open();
  Result<void> recover_from_failed_sync();
  void set_synchronous(bool wait);

  int insert(const Record& record, Revision previous);
  int insert_row(const RawRecord& row);
  int write_buffered(const BufferedRecord& buffered);
  int write_metadata(const Metadata& metadata);
  int write_all(const std::vector<ItemPtr>& flush, const std::vector<Row>& rows);
  Result<void> write_append(const std::vector<ItemPtr>& flush, const std::vector<Row>& rows,
                            Revision reserve);
  Result<void> transaction(const std::function<int()>& body);

  int read_tail(std::int64_t limit, std::vector<TailRow>& tail);
  int archive_superseded(const TailRow& tail, Revision compacted, WallTime now, BlockWriter& block);
  int archive_row(Revision revision, std::int64_t position, std::int64_t superseded_time,
                  Revision compacted, BlockWriter& block);
  int insert_block(const BlockWriter& block, std::int64_t position, std::int64_t superseded_time);
  int insert_block(const StoredBlock& block, std::int64_t superseded_time);
  int trim(HistoryChange& change, WallTime now);
  int write_change(HistoryChange& change, bool dropped);

  void load_floors();
  int write_floors(const HistoryFloors& floors);
  std::int64_t oldest_block(int& code);  // 0: none
  int share_history(HistoryChange& change);
  int read_directory_after(std::int64_t position, StoredBlock& block, std::string& directory);
  void count_block(const StoredBlock& block, std::int64_t history_bytes);
  int thin_block(const StoredBlock& block, HistoryChange& change, std::int64_t& work);
  int rewrite_block(std::int64_t position, const std::vector<BlockEntry>& kept,
                    HistoryChange& change);

  Result<bool> erase_from_blocks(const Erasures& erasures);
  Result<void> rebuild();
  Result<void> restart_wal();

  bool compacts_before_checkpoint() const noexcept;
  // Returns true once vacuuming has freed enough pages for a checkpoint to truncate the file.
  bool truncation_due() const noexcept;
  bool past_retention(WallTime superseded_time, WallTime now) const noexcept;
  bool is_pinned(std::int64_t position, std::int64_t history_bytes) const noexcept;
  int vacuum(RemainingWork& remaining);
  std::int64_t page_lookups();  // this connection's page cache hits and misses

  bool syncs_every_commit() const noexcept { return options_->durability == Durability::full; }

  Statement begin_, commit_, insert_, delete_, previous_of_, write_metadata_;
  Statement tail_, superseded_, insert_block_, trim_blocks_, trim_, page_count_, free_pages_;
  Statement directory_after_;

  DurableRevisionFile durable_revision_;
  WriteMeter* meter_;                                            // may be null
  std::function<void(const HistoryFloors&)> before_compaction_;  // may be empty
  Log::Recovered recovered_;
  DigestState digest_;
  EncryptorPtr encryptor_ = options_->encryptor;  // with the newest data keys in this file
  Revision newest_on_disk_ = 0;                   // when it was opened
  Revision last_revision_ = 0;                    // newest revision seen
  Metadata metadata_;                             // as it is on disk
  HistoryFloors floors_;                          // the same; the newest is `metadata_.compacted`
  std::optional<SharingPass> sharing_;
  std::set<std::string> history_losers_;
  AccountedResource account_{"history_bytes"};  // as of the last pass
  Revision compaction_target_ = 0;
  Revision pinned_revision_ = 0;  // 0: none
  bool synchronous_ = true;       // a commit waits for the disk
  bool refuses_writes_ = false;
  bool compaction_failed_ = false;  // as on a full disk, where only a checkpoint makes room
  bool compacting_ = false;         // a round of steps is under way
  std::optional<WallTime>
      oldest_block_time_;  // when the last version in the oldest block was superseded
  std::unordered_map<std::string_view, BufferedRecord> buffered_;  // by the item's key
  WallTime last_write_{};
  std::vector<Revision> withdrawn_rows_;  // ascending
  std::vector<ItemPtr> flush_queue_;      // keys due to be written, if still buffered
  std::size_t tail_rows_ = 0;             // appended since the last round
  bool tail_supersedes_ = true;           // the tail may supersede some row
  std::size_t tail_bytes_ = 0;
  std::size_t last_append_rows_ = 0;  // of the last append
  int wal_pages_ = 0;
  int vacuum_pages_ = 0;    // released per step
  int vacuumed_pages_ = 0;  // free pages at the end of the file since it was truncated
};

}  // namespace skiff::store
