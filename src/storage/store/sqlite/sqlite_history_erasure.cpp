// Erases the versions of single keys from the history, and from the unused space of both files.
#include "skiff/lib/base/memory.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "sqlite/sqlite_file.hpp"

namespace skiff::store {

Result<void> SqliteFile::erase_versions(const Erasures& erasures, FileRewrite rewrite,
                                        WallTime now) {
  // Afterwards, all superseded versions and deletions are in blocks.
  for (auto remaining = RemainingWork::versions; remaining == RemainingWork::versions;) {
    SKIFF_TRY(remaining, compact_step(now));
  }
  SKIFF_TRY(const bool found, erase_from_blocks(erasures));
  if (!found && rewrite == FileRewrite::if_versions_found) return {};
  SKIFF_CHECK(rebuild());
  return restart_wal();
}

// Returns whether a block had one of the versions.
Result<bool> SqliteFile::erase_from_blocks(const Erasures& erasures) {
  bool found = false;
  for (std::int64_t position = 0;;) {
    StoredBlock block;
    std::string bytes;
    if (const int code = read_directory_after(position, block, bytes); code != SQLITE_OK)
      return error(code, "read");
    if (block.position == 0) return found;
    if (!block.has_intact_directory())
      return damaged("the directory of a block does not match its checksum");
    position = block.position;
    std::vector<BlockEntry> kept;
    for (BlockDirectory directory(block.directory); directory.next();)
      kept.push_back(directory.entry());
    const auto is_erased = [&](const BlockEntry& entry) {
      const auto erasure = erasures.find(entry.key);
      return erasure != erasures.end() && entry.revision <= erasure->second;
    };
    if (std::erase_if(kept, is_erased) == 0) continue;
    found = true;
    SKIFF_CHECK(mark_open());
    HistoryChange change{metadata_, floors(), {}};
    change.metadata.history_bytes -= block.bytes;
    SKIFF_CHECK(transaction([&] {
      const int code = rewrite_block(position, kept, change);
      return code == SQLITE_OK ? write_change(change, /*dropped=*/true) : code;
    }));
    metadata_ = change.metadata;
    floors_ = std::move(change.floors);
    sharing_.reset();
  }
}

// Deleted rows remain in free pages, and in gaps within other pages. Only VACUUM clears both.
Result<void> SqliteFile::rebuild() {
  SKIFF_CHECK(check_writable());
  SKIFF_CHECK(mark_open());
  const auto needed = static_cast<std::uint64_t>(size_in_bytes() / 4 * 5);
  if (MemoryMonitor::available() < needed) {
    return unavailable(fmt::format("failed to rewrite {}: that needs {} MiB of free memory", path(),
                                   (needed >> 20U) + 1));
  }
  const int code = exec("VACUUM");
  return code == SQLITE_OK ? Result<void>() : error(code, "write");
}

// Old frames remain behind the end of the write-ahead log. It must never be empty, because a start
// would take it for lost. So a transaction begins it again, and truncates it to its own frames.
Result<void> SqliteFile::restart_wal() {
  const Error busy =
      unavailable("failed to rewrite " + path() + ": it is being checked; try again");
  SKIFF_TRY(const CheckpointResult done, checkpoint());
  if (done.checkpointed_pages < done.wal_pages) return busy;
  int code = SQLITE_OK;
  const std::int64_t limit = query_int("PRAGMA journal_size_limit", code);
  if (code == SQLITE_OK) code = exec("PRAGMA journal_size_limit=0");
  if (code != SQLITE_OK) return error(code, "write");
  const ScopeExit restore_limit(
      [&] { exec(fmt::format("PRAGMA journal_size_limit={}", limit).c_str()); });
  SKIFF_CHECK(transaction([&] { return write_metadata(metadata_); }));
  if (wal_pages_ > done.wal_pages) return busy;  // a reader has kept it from beginning again
  return sync_wal();
}

}  // namespace skiff::store
