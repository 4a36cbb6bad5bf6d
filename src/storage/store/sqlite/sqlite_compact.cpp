// Compaction: moves superseded versions out of the data read at startup, and eventually deletes
// them.
#include <algorithm>

#include "skiff/storage/store/checksum.hpp"
#include "sqlite/sqlite_file.hpp"

namespace skiff::store {
namespace {

constexpr int kCheckpointPages = 400;  // WAL size at which a checkpoint starts
// Compaction starts once this much has been appended, since each round rewrites pages.
constexpr std::size_t kRoundRows = 512;
constexpr std::size_t kRoundBytes = 4U << 20U;
// A smaller round is worth it ahead of a checkpoint.
constexpr std::size_t kEarlyRoundRows = 64;
// A step moves this many records, or twice what the last append wrote: compaction then keeps up
// with any load, at a cost proportional to the appends.
constexpr std::size_t kStepRows = 48;
constexpr std::size_t kMaxStepRows = 4096;
constexpr std::size_t kStepBytes = 512U << 10U;
constexpr std::int64_t kTrimBlocks = 2;  // maximum blocks dropped per step
// A pinned revision survives at least this much history, so that a large state can be read even
// with a small retention limit.
constexpr std::int64_t kMinPinnedBytes = 256 << 20;
// A requested drop is done only if it frees at least this many bytes.
constexpr std::int64_t kDropThreshold = 256 << 10;
// Free pages are released only above this number, because fewer are soon reused.
constexpr std::int64_t kVacuumThresholdPages = 1024;
// Pages freed per vacuum step. The cost is dominated by freelist lookups (up to a thousand entries
// per page), so a step frees fewer pages when lookups are slow.
constexpr int kMinVacuumPages = 2;
constexpr int kMaxVacuumPages = 16;
constexpr std::int64_t kFewLookups = 150;
constexpr std::int64_t kManyLookups = 300;
// Pages truncated at once. Truncation takes about a millisecond per few megabytes.
constexpr int kTruncatePages = 64;

}  // namespace

bool SqliteFile::past_retention(WallTime superseded_time, WallTime now) const noexcept {
  return options_->history > Duration::zero() && superseded_time + options_->history < now;
}

bool SqliteFile::is_pinned(std::int64_t position, std::int64_t history_bytes) const noexcept {
  const auto limit =
      std::max(4 * static_cast<std::int64_t>(options_->history_bytes), kMinPinnedBytes);
  return pinned_revision_ != 0 && position / 2 > pinned_revision_ && history_bytes <= limit;
}

HistoryFloors SqliteFile::floors() const {
  HistoryFloors floors = floors_;
  floors.raise(compaction_target_);
  return floors;
}

bool SqliteFile::truncation_due() const noexcept { return vacuumed_pages_ >= kTruncatePages; }

// The new blocks take the pages of the rows that they replace, so those rows are never
// checkpointed.
bool SqliteFile::compacts_before_checkpoint() const noexcept {
  return wal_pages_ >= kCheckpointPages && wal_pages_ < 2 * kCheckpointPages && tail_supersedes_ &&
         tail_rows_ >= kEarlyRoundRows;
}

bool SqliteFile::checkpoint_due() const noexcept {
  return truncation_due() ||
         (wal_pages_ >= kCheckpointPages && (!compacts_before_checkpoint() || compaction_failed_));
}

bool SqliteFile::compaction_due(WallTime now) const noexcept {
  if (compacts_before_checkpoint()) return true;
  if ((compacting_ && !truncation_due()) || tail_rows_ >= kRoundRows || tail_bytes_ >= kRoundBytes)
    return true;
  if (compaction_target_ > floors_.common() && metadata_.history_bytes >= kDropThreshold)
    return true;
  // The slack batches expiry: once an hour with a day of retention, instead of on every commit.
  const auto slack = std::chrono::floor<WallTime::duration>(options_->history / 24);
  return oldest_block_time_ && past_retention(*oldest_block_time_, now - slack);
}

int SqliteFile::read_tail(std::int64_t limit, std::vector<TailRow>& tail) {
  if (!tail_supersedes_) return SQLITE_OK;  // new keys only
  tail_.bind(1, metadata_.archived_revision).bind(2, limit);
  int code = SQLITE_ROW;
  while ((code = tail_.step()) == SQLITE_ROW) {
    tail.push_back({tail_.integer(0), tail_.integer(1), tail_.integer(2),
                    static_cast<unsigned>(tail_.integer(3))});
  }
  tail_.reset();
  return code == SQLITE_DONE ? SQLITE_OK : code;
}

// Deletes a row from `records`, and adds it to the block if it is still retained.
int SqliteFile::archive_row(Revision revision, std::int64_t position, std::int64_t superseded_time,
                            Revision compacted, BlockWriter& block) {
  if (position / 2 > compacted) {
    const int code = superseded_.bind(1, revision).step();
    if (code == SQLITE_ROW) block.add(raw_record(superseded_), position, superseded_time);
    superseded_.reset();
    if (code != SQLITE_ROW && code != SQLITE_DONE) return code;
  }
  return delete_row(revision);
}

int SqliteFile::archive_superseded(const TailRow& tail, Revision compacted, WallTime now,
                                   BlockWriter& block) {
  // A record without a timestamp is retained as if it had been written now.
  const std::int64_t superseded_time = tail.time != 0 ? tail.time : now.time_since_epoch().count();
  int code = SQLITE_OK;
  if (tail.previous != 0) {
    code = archive_row(tail.previous, tail.revision * 2, superseded_time, compacted, block);
  }
  if (code == SQLITE_OK && (tail.flags & kErase) != 0) {
    code = archive_row(tail.revision, tail.revision * 2 + 1, superseded_time, compacted, block);
  }
  return code;
}

int SqliteFile::insert_block(const BlockWriter& block, std::int64_t position,
                             std::int64_t superseded_time) {
  const std::string& directory = block.directory();
  const auto sum = checksum(directory, static_cast<std::uint64_t>(position));
  return insert_block({position, static_cast<std::int64_t>(block.bytes()),
                       static_cast<std::int64_t>(sum), directory, block.rows()},
                      superseded_time);
}

int SqliteFile::insert_block(const StoredBlock& block, std::int64_t superseded_time) {
  insert_block_.bind(1, block.position).bind(2, superseded_time);
  insert_block_.bind(3, block.bytes).bind(4, block.checksum);
  insert_block_.bind_blob(5, block.directory).bind_blob(6, block.rows);
  return insert_block_.run();
}

// Drops whole blocks, oldest first, that are compacted or exceed the age limit. Once there are no
// more of those, applies the size limit.
int SqliteFile::trim(HistoryChange& change, WallTime now) {
  std::int64_t last = 0;
  std::int64_t dropped = 0;
  int code = SQLITE_ROW;
  oldest_block_time_.reset();
  trim_blocks_.bind(1, kTrimBlocks);
  while ((code = trim_blocks_.step()) == SQLITE_ROW) {
    const std::int64_t position = trim_blocks_.integer(0);
    const WallTime superseded_time{std::chrono::microseconds(trim_blocks_.integer(1))};
    const bool is_readable = position / 2 > change.floors.common();
    if (is_readable && is_pinned(position, change.metadata.history_bytes)) break;
    if (is_readable && !past_retention(superseded_time, now)) {
      oldest_block_time_ = superseded_time;
      break;
    }
    last = position;
    change.floors.raise(position / 2);
    change.metadata.history_bytes -= trim_blocks_.integer(2);
    ++dropped;
  }
  trim_blocks_.reset();
  if (code != SQLITE_ROW && code != SQLITE_DONE) return code;
  code = last == 0 ? SQLITE_OK : trim_.bind(1, last).run();
  if (code != SQLITE_OK) return code;
  if (dropped < kTrimBlocks) return share_history(change);
  change.more = true;
  return SQLITE_OK;
}

int SqliteFile::write_change(HistoryChange& change, bool dropped) {
  change.metadata.compacted = change.floors.newest();
  if (dropped || change.floors.common() != floors_.common()) {
    if (before_compaction_) before_compaction_(change.floors);
    if (const int code = write_floors(change.floors); code != SQLITE_OK) return code;
  } else if (change.metadata.archived_revision == metadata_.archived_revision) {
    return SQLITE_OK;
  }
  return write_metadata(change.metadata);
}

std::int64_t SqliteFile::page_lookups() {
  int hits = 0;
  int misses = 0;
  int unused = 0;
  sqlite3_db_status(db_, SQLITE_DBSTATUS_CACHE_HIT, &hits, &unused, 0);
  sqlite3_db_status(db_, SQLITE_DBSTATUS_CACHE_MISS, &misses, &unused, 0);
  return std::int64_t{hits} + misses;
}

int SqliteFile::vacuum(RemainingWork& remaining) {
  free_pages_.step();
  const std::int64_t free = free_pages_.integer(0);
  free_pages_.reset();
  if (free <= kVacuumThresholdPages || free * 4 * kPageSize <= size_in_bytes()) {
    vacuum_pages_ = 0;
    return SQLITE_OK;
  }
  remaining = RemainingWork::space;
  vacuum_pages_ = std::clamp(vacuum_pages_, kMinVacuumPages, kMaxVacuumPages);
  vacuumed_pages_ += vacuum_pages_;
  const std::int64_t before = page_lookups();
  const int code = exec((fmt::format("PRAGMA incremental_vacuum({})", vacuum_pages_)).c_str());
  const std::int64_t lookups = page_lookups() - before;
  if (lookups < kFewLookups) vacuum_pages_ *= 2;
  if (lookups > kManyLookups) vacuum_pages_ /= 2;
  return code;
}

Result<SqliteFile::RemainingWork> SqliteFile::compact_step(WallTime now) {
  compaction_failed_ = true;  // until its transaction commits
  SKIFF_CHECK(remove_withdrawn());
  // Losing this to a power cut costs nothing, so it need not wait for the disk.
  set_synchronous(false);
  const auto limit =
      static_cast<std::int64_t>(std::clamp(last_append_rows_ * 2, kStepRows, kMaxStepRows));
  std::vector<TailRow> tail;
  int code = read_tail(limit, tail);
  if (code != SQLITE_OK) return error(code, "read");
  HistoryChange change{metadata_, floors(), {}};
  Metadata& metadata = change.metadata;
  bool& more = change.more;
  BlockWriter block;
  const auto done = transaction([&] {
    std::size_t n = 0;
    for (; n < tail.size() && block.bytes() < kStepBytes; ++n) {
      const int status = archive_superseded(tail[n], change.floors.common(), now, block);
      if (status != SQLITE_OK) return status;
      metadata.archived_revision = tail[n].revision;
    }
    if (!tail_supersedes_) metadata.archived_revision = last_revision_;
    more = n < tail.size() || n == static_cast<std::size_t>(limit);
    if (!block.empty()) {
      const int status = insert_block(block, block.position(), block.superseded_time());
      if (status != SQLITE_OK) return status;
      metadata.history_bytes += static_cast<std::int64_t>(block.bytes());
    }
    const std::int64_t untrimmed = metadata.history_bytes;
    if (const int status = trim(change, now); status != SQLITE_OK) return status;
    return write_change(change, metadata.history_bytes != untrimmed || !change.losers.empty());
  });
  if (!done) {
    sharing_.reset();
    return done.error();
  }
  compaction_failed_ = false;
  metadata_ = metadata;
  floors_ = std::move(change.floors);
  history_losers_.merge(change.losers);
  RemainingWork remaining = more ? RemainingWork::versions : RemainingWork::nothing;
  if (!more) {
    tail_rows_ = 0;
    tail_bytes_ = 0;
    tail_supersedes_ = false;
    if (!truncation_due()) code = vacuum(remaining);
    if (code != SQLITE_OK) return error(code, "write");
  }
  compacting_ = remaining != RemainingWork::nothing || truncation_due();
  return remaining;
}

}  // namespace skiff::store
