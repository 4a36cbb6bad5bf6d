// Keeps the history within its size: the largest namespaces lose their oldest versions. A pass
// first counts what each holds, and then rewrites the blocks, both in steps from the oldest on.
#include <algorithm>

#include "skiff/lib/base/log.hpp"
#include "skiff/storage/store/checksum.hpp"
#include "sqlite/sqlite_file.hpp"

namespace skiff::store {
namespace {

// The work of a step, in bytes that it writes. It exceeds what a step adds to the history.
constexpr std::int64_t kShareStepWork = 1 << 20;
constexpr std::int64_t kWorkPerBlock = kShareStepWork / 256, kWorkPerDirectoryByte = 4;
constexpr std::int64_t kWorkPerChangedBlock = kShareStepWork / 4;

// The row is valid only for the `mark` and the oldest block that it was written with, because a
// skiff that does not know this table drops blocks without updating it.
constexpr const char* kFloorsSchema =
    "CREATE TABLE IF NOT EXISTS floors(id INTEGER PRIMARY KEY CHECK(id=1),"
    " checksum INTEGER NOT NULL, data BLOB NOT NULL)";

std::int64_t floors_checksum(std::string_view data, std::int64_t oldest_block) {
  return static_cast<std::int64_t>(checksum(data, static_cast<std::uint64_t>(oldest_block)));
}

void add_holding(Holdings& holdings, std::string_view ns, std::uint64_t bytes) {
  auto holder = holdings.find(ns);
  if (holder == holdings.end()) holder = holdings.emplace(ns, 0).first;
  holder->second += bytes;
}

}  // namespace

std::int64_t SqliteFile::oldest_block(int& code) {
  return query_int("SELECT min(ended) FROM history", code);
}

// Without the row, the history is read from `mark.compacted` on, which is right for every key.
void SqliteFile::load_floors() {
  floors_ = HistoryFloors(metadata_.compacted);
  Statement row;
  if (row.prepare(db_, "SELECT checksum, data FROM floors") != SQLITE_OK) return;
  int code = SQLITE_OK;
  const std::int64_t oldest = oldest_block(code);
  const int found = row.step();
  if (found == SQLITE_DONE) return;
  std::optional<HistoryFloors> stored;
  if (found == SQLITE_ROW && row.integer(0) == floors_checksum(row.bytes(1), oldest))
    stored = HistoryFloors::decode(row.bytes(1));
  if (code == SQLITE_OK && stored && stored->newest() == metadata_.compacted) {
    floors_ = std::move(*stored);
  } else {
    log::info("store", "the history of all namespaces begins at the same revision again",
              {{"revision", metadata_.compacted}});
  }
}

int SqliteFile::write_floors(const HistoryFloors& floors) {
  if (floors.is_uniform() && floors_.is_uniform()) return SQLITE_OK;
  int code = exec(kFloorsSchema);
  if (code != SQLITE_OK) return code;
  if (floors.is_uniform()) return exec("DELETE FROM floors");
  const std::int64_t oldest = oldest_block(code);
  const std::string data = floors.encode();
  Statement row;
  if (code == SQLITE_OK) code = row.prepare(db_, "INSERT OR REPLACE INTO floors VALUES(1, ?1, ?2)");
  if (code != SQLITE_OK) return code;
  return row.bind(1, floors_checksum(data, oldest)).bind_blob(2, data).run();
}

// The newest quarter is exempt, so that recent revisions stay readable for the whole cluster.
void SqliteFile::count_block(const StoredBlock& block, std::int64_t history_bytes) {
  SharingPass& pass = *sharing_;
  const auto bound = static_cast<std::int64_t>(options_->history_bytes);
  const bool is_exempt = history_bytes - pass.counted_bytes <= bound / 4;
  pass.counted_bytes += block.bytes;
  if (!is_exempt) pass.last_block = block.position;
  for (BlockDirectory directory(block.directory); directory.next();) {
    const std::string_view ns = namespace_in_key(directory.entry().key);
    add_holding(pass.held, ns, directory.entry_bytes());
    if (is_exempt) add_holding(pass.exempt, ns, directory.entry_bytes());
  }
}

// A namespace loses all its versions in a block or none, so one that is alone causes no rewrite.
int SqliteFile::thin_block(const StoredBlock& block, HistoryChange& change, std::int64_t& work) {
  Holdings& due = *sharing_->losses;
  Holdings lost;
  std::vector<BlockEntry> kept;
  std::vector<std::pair<std::string, Revision>> dropped;
  for (BlockDirectory directory(block.directory); directory.next();) {
    const BlockEntry& entry = directory.entry();
    if (const std::string_view ns = namespace_in_key(entry.key); due.contains(ns)) {
      add_holding(lost, ns, directory.entry_bytes());
      dropped.emplace_back(entry.key, entry.position / 2);
    } else {
      kept.push_back(entry);
    }
  }
  if (lost.empty()) return SQLITE_OK;
  for (const auto& [ns, bytes] : lost) {
    std::uint64_t& held = sharing_->held[ns];
    held -= std::min(held, bytes);
    if (due[ns] <= bytes) {
      due.erase(ns);
    } else {
      due[ns] -= bytes;
    }
    change.losers.insert(ns);
  }
  int code = SQLITE_OK;
  if (kept.empty() && oldest_block(code) == block.position) change.floors.raise(block.position / 2);
  for (const auto& [key, revision] : dropped) change.floors.raise(key, revision);
  if (code != SQLITE_OK) return code;
  const std::int64_t before = change.metadata.history_bytes - block.bytes;
  change.metadata.history_bytes = before;
  code = rewrite_block(block.position, kept, change);
  work += kWorkPerChangedBlock + change.metadata.history_bytes - before;
  return code;
}

int SqliteFile::rewrite_block(std::int64_t position, const std::vector<BlockEntry>& kept,
                              HistoryChange& change) {
  BlockWriter block;
  std::int64_t superseded_time = 0;
  if (!kept.empty()) {
    Statement row;
    int code = row.prepare(db_, "SELECT until, rows FROM history WHERE ended=?1");
    if (code == SQLITE_OK) code = row.bind(1, position).step();
    if (code != SQLITE_ROW) return code == SQLITE_DONE ? SQLITE_CORRUPT : code;
    superseded_time = row.integer(0);
    for (const BlockEntry& entry : kept) {
      // A version keeps its checksum, so a reader or the scrubber finds damage within it.
      if (!block.copy(entry, row.bytes(1))) change.floors.raise(entry.key, entry.position / 2);
    }
  }
  const int code = exec(fmt::format("DELETE FROM history WHERE ended={}", position).c_str());
  if (code != SQLITE_OK || block.empty()) return code;
  change.metadata.history_bytes += static_cast<std::int64_t>(block.bytes());
  return insert_block(block, position, superseded_time);
}

// The block has no `rows`. Its position is 0 if there is none.
int SqliteFile::read_directory_after(std::int64_t position, StoredBlock& block,
                                     std::string& directory) {
  const int code = directory_after_.bind(1, position).step();
  block = {};
  if (code == SQLITE_ROW) {
    directory = directory_after_.bytes(3);
    block = {directory_after_.integer(0), directory_after_.integer(1), directory_after_.integer(2),
             directory, ""};
  }
  directory_after_.reset();
  return code == SQLITE_ROW || code == SQLITE_DONE ? SQLITE_OK : code;
}

int SqliteFile::share_history(HistoryChange& change) {
  const auto bound = static_cast<std::int64_t>(options_->history_bytes);
  const std::int64_t& total = change.metadata.history_bytes;
  if (!sharing_ && (bound == 0 || total <= bound)) return SQLITE_OK;
  if (!sharing_) sharing_ = SharingPass();
  SharingPass& pass = *sharing_;
  for (std::int64_t work = 0; work < kShareStepWork;) {
    StoredBlock block;
    std::string directory;
    int code = read_directory_after(pass.cursor, block, directory);
    if (code != SQLITE_OK) return code;
    if (block.position == 0 && !pass.losses) {
      // Well below the limit, so that the next step does not exceed it again.
      const auto excess =
          static_cast<std::uint64_t>(std::max<std::int64_t>(total - bound / 8 * 7, 0));
      pass.losses = fair_losses(pass.held, excess, pass.exempt);
      pass.cursor = 0;
      if (!pass.losses->empty()) continue;
      sharing_.reset();
      return SQLITE_OK;
    }
    if (pass.losses &&
        (pass.losses->empty() || block.position == 0 || block.position > pass.last_block)) {
      std::erase_if(pass.held, [](const auto& holder) { return holder.second == 0; });
      account_.replace(std::move(pass.held));
      sharing_.reset();
      change.more = change.more || total > bound;
      return SQLITE_OK;
    }
    if (pass.losses && is_pinned(block.position, total)) return SQLITE_OK;
    if (!block.has_intact_directory()) {
      log::warn("store", "dropping the history up to a damaged block",
                {{"revision", block.position / 2}});
      change.floors.raise(block.position / 2);
      sharing_.reset();
      break;
    }
    pass.cursor = block.position;
    work += kWorkPerBlock + kWorkPerDirectoryByte * static_cast<std::int64_t>(directory.size());
    if (!pass.losses) {
      count_block(block, total);
    } else if (code = thin_block(block, change, work); code != SQLITE_OK) {
      return code;
    }
  }
  change.more = true;
  return SQLITE_OK;
}

}  // namespace skiff::store
