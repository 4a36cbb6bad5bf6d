// Replaces the database contents with another server's snapshot, in one transaction.
#include "sqlite/sqlite_file.hpp"

namespace skiff::store {

Result<void> SqliteFile::replace(const Log::Recovered& at, const StateSource& state) {
  SKIFF_CHECK(mark_open());
  Metadata metadata = metadata_;
  metadata.compacted = at.revision;  // a snapshot has no history
  metadata.reserved_revision = at.revision;
  metadata.clean = false;  // earlier watches cannot resume
  metadata.archived_revision = at.revision;
  metadata.history_bytes = 0;
  Result<void> read;
  const auto body = [&] {
    if (const int code = exec("DELETE FROM records; DELETE FROM history"); code != SQLITE_OK) {
      return code;
    }
    digest_.current = RowDigest();
    digest_.state = StateDigest();
    int inserted = SQLITE_OK;
    read = state([&](const Record& record) {
      if (!record.erase && inserted == SQLITE_OK) inserted = insert(record, 0);
    });
    if (inserted != SQLITE_OK) return inserted;
    if (!read) return SQLITE_ABORT;
    if (before_compaction_ && at.revision > floors_.common())
      before_compaction_(HistoryFloors(std::max(at.revision, compacted())));
    const int code = write_floors(HistoryFloors(at.revision));
    return code == SQLITE_OK ? write_metadata(metadata) : code;
  };
  durable_revision_.remove();  // the new state may end before what was on disk until now
  if (Result<void> written = transaction(body); !written) return read ? written : read;
  if (syncs_every_commit()) durable_revision_.write(at.revision);
  metadata_ = metadata;
  floors_ = HistoryFloors(at.revision);
  sharing_.reset();
  account_.replace({});
  last_revision_ = at.revision;
  compaction_target_ = 0;
  oldest_block_time_.reset();
  buffered_.clear();
  flush_queue_.clear();
  tail_rows_ = 0;
  tail_bytes_ = 0;
  return sync_wal();
}

}  // namespace skiff::store
