// Writing the database file.
#include "sqlite/sqlite_file.hpp"

#include <algorithm>

#include "record_codec.hpp"

namespace skiff::store {
namespace {

// Revisions that volatile records may take before the metadata must be written again; after a crash
// as many numbers may be skipped.
constexpr Revision kReservedRevisions = 10'000;
// Volatile records written along with one append.
constexpr std::size_t kFlushBatch = 500;

}  // namespace

Result<void> SqliteFile::load_keys() {
  if (DataKeyEncryptor::from(encryptor_.get()) == nullptr) return {};
  Statement newest;
  int code = newest.prepare(
      db_, "SELECT " SKIFF_RECORD_COLUMNS " FROM records WHERE key=?1 ORDER BY revision DESC");
  if (code == SQLITE_OK) code = newest.bind_text(1, kDataKeysKey).step();
  if (code == SQLITE_DONE) return {};
  if (code != SQLITE_ROW) return error(code, "read");
  SKIFF_TRY(const Record record, decode(raw_record(newest)));
  const Result<void> used = use_data_keys(encryptor_, *record.item);
  if (!used) return annotate(used.error(), "failed to decrypt " + path());
  return {};
}

Result<void> SqliteFile::transaction(const std::function<int()>& body) {
  SKIFF_CHECK(check_writable());
  vfs_->disk().buffer_until_sync = synchronous_;
  const DigestState before = digest_;
  const EncryptorPtr encryptor_before = encryptor_;
  int code = begin_.run();
  if (code == SQLITE_OK) code = body();
  if (code == SQLITE_OK) code = write_digest();
  if (code == SQLITE_OK) code = commit_.run();
  vfs_->disk().buffer_until_sync = false;
  if (code == SQLITE_OK) {
    mark_state();
    return {};
  }
  digest_ = before;
  encryptor_ = encryptor_before;
  Error failure = error(code, "write");
  if (sqlite3_get_autocommit(db_) == 0) exec("ROLLBACK");
  return failure;
}

const SqliteFile::BufferedRecord* SqliteFile::find_buffered(const BufferChanges& changes,
                                                            std::string_view key) const {
  if (const auto it = changes.find(key); it != changes.end()) {
    return it->second ? &*it->second : nullptr;
  }
  const auto it = buffered_.find(key);
  return it == buffered_.end() ? nullptr : &it->second;
}

// A record that supersedes a buffered one takes its place in the key's chain on disk.
void SqliteFile::plan_write(const Record& record, BufferChanges& changes,
                            std::vector<Row>& rows) const {
  const std::string_view key = record.item->key;
  const BufferedRecord* buffered =
      buffered_.empty() && changes.empty() ? nullptr : find_buffered(changes, key);
  const Revision on_disk = buffered != nullptr ? buffered->on_disk : record.previous;
  if (!record.is_volatile) {
    rows.push_back({&record, on_disk});
    if (buffered != nullptr) changes[key] = std::nullopt;
    return;
  }
  if (record.erase && on_disk == 0) {
    changes[key] = std::nullopt;  // created and deleted between two flushes
    return;
  }
  changes[key] = BufferedRecord{record, on_disk, buffered != nullptr};
}

void SqliteFile::queue_flush(FlushScope scope) {
  flush_queue_.clear();
  for (auto& [key, buffered] : buffered_) {
    if (scope == FlushScope::all || buffered.on_disk == 0 || !buffered.renewed)
      flush_queue_.push_back(buffered.record.item);
    buffered.renewed = false;
  }
  // In the order of the table, neighbors share the write of a page.
  std::ranges::sort(flush_queue_, {}, &Item::modified);
}

std::vector<ItemPtr> SqliteFile::take_flush(std::size_t limit) {
  const std::size_t n = std::min(limit, flush_queue_.size());
  const auto from = flush_queue_.end() - static_cast<std::ptrdiff_t>(n);
  std::vector<ItemPtr> taken(std::make_move_iterator(from),
                             std::make_move_iterator(flush_queue_.end()));
  flush_queue_.erase(from, flush_queue_.end());
  return taken;
}

SqliteFile::BufferChanges SqliteFile::removal_of(const std::vector<ItemPtr>& flush) {
  BufferChanges changes;
  for (const ItemPtr& item : flush) changes[item->key] = std::nullopt;
  return changes;
}

void SqliteFile::apply(BufferChanges changes) {
  for (auto& [key, buffered] : changes) {
    buffered_.erase(key);  // its node holds a view of the older item's key
    if (buffered) buffered_.emplace(buffered->record.item->key, std::move(*buffered));
  }
}

int SqliteFile::insert(const Record& record, Revision previous) {
  const Item& item = *record.item;
  const std::string attributes = encode_attributes(item.attributes);
  std::string encrypted;
  RawRecord row;
  row.revision = item.modified;
  row.previous = previous;
  row.created = item.created;
  row.flags = kXxh3;
  if (record.erase) row.flags |= kErase;
  if (record.is_volatile) row.flags |= kVolatile;
  row.key = item.key;
  row.attributes = attributes;
  row.value = item.value;
  if (!use_data_keys(encryptor_, item)) return SQLITE_AUTH;  // the caller has unwrapped them before
  if (encryptor_ != nullptr && encryptor_->covers(item.key)) {
    encrypted = encryptor_->encrypt(item.key, item.value);
    row.value = encrypted;
    row.flags |= kEncrypted;
  }
  row.time = record.time.time_since_epoch().count();
  if (record.author != nullptr) row.author = *record.author;
  row.checksum = checksum_of(row);
  return insert_row(row);
}

int SqliteFile::insert_row(const RawRecord& row) {
  insert_.bind(1, row.revision).bind(2, row.previous).bind(3, row.created).bind(4, row.flags);
  insert_.bind(5, static_cast<std::int64_t>(row.checksum));
  insert_.bind_text(6, row.key).bind_blob(7, row.attributes).bind_blob(8, row.value);
  insert_.bind(9, row.time).bind_text(10, row.author);
  const std::size_t bytes =
      row.key.size() + row.attributes.size() + row.value.size() + row.author.size();
  add_to_digest({row.revision, row.previous, row.flags}, bytes);
  tail_rows_ += 1;
  if (row.previous != 0 || (row.flags & kErase) != 0) tail_supersedes_ = true;
  tail_bytes_ += bytes;
  if (meter_ != nullptr) meter_->count(row.key, bytes);
  if (meter_ != nullptr && (row.flags & kErase) != 0) meter_->key_erased(row.key);
  return insert_.run();
}

int SqliteFile::write_metadata(const Metadata& metadata) {
  write_metadata_.bind(1, metadata.compacted)
      .bind(2, metadata.reserved_revision)
      .bind(3, metadata.clean ? 1 : 0);
  write_metadata_.bind(4, metadata.archived_revision)
      .bind(5, metadata.history_bytes)
      .bind(6, metadata.open ? 1 : 0);
  digest_.archived_revision = metadata.archived_revision;
  digest_.open = metadata.open;
  digest_.due = true;
  return write_metadata_.run();
}

// Replaces the key's version on disk immediately: volatile keys keep no history there. What
// that version superseded may still await compaction, so the new record inherits the link to it.
int SqliteFile::write_buffered(const BufferedRecord& buffered) {
  Revision inherited = 0;
  if (buffered.on_disk != 0) {
    previous_of_.bind(1, buffered.on_disk);
    if (previous_of_.step() == SQLITE_ROW) inherited = previous_of_.integer(0);
    previous_of_.reset();
    if (const int code = delete_row(buffered.on_disk); code != SQLITE_OK) return code;
  }
  // A tombstone is needed only to replace the record that marks the end of the log, or while an
  // older version of the key remains.
  if (buffered.record.erase && buffered.on_disk <= metadata_.archived_revision) return SQLITE_OK;
  return insert(buffered.record, inherited);
}

int SqliteFile::write_all(const std::vector<ItemPtr>& flush, const std::vector<Row>& rows) {
  for (const ItemPtr& item : flush) {
    const auto buffered = buffered_.find(item->key);
    if (buffered == buffered_.end()) continue;  // superseded on disk, or created and deleted
    if (const int code = write_buffered(buffered->second); code != SQLITE_OK) return code;
  }
  for (const Row& row : rows) {
    if (const int code = insert(*row.record, row.previous); code != SQLITE_OK) return code;
  }
  return SQLITE_OK;
}

// `reserve` is the new reserved revision, or 0.
Result<void> SqliteFile::write_append(const std::vector<ItemPtr>& flush,
                                      const std::vector<Row>& rows, Revision reserve) {
  SKIFF_CHECK(remove_withdrawn());
  SKIFF_CHECK(mark_open());
  // The user may discard a root key as soon as this record no longer needs it.
  const auto has_keys = [](const Row& row) { return row.record->item->key == kDataKeysKey; };
  if (!syncs_every_commit() && std::ranges::any_of(rows, has_keys)) set_synchronous(true);
  Metadata metadata = metadata_;
  if (reserve != 0) {
    metadata.reserved_revision = reserve;
    metadata.clean = false;
  }
  SKIFF_CHECK(transaction([&] {
    const int code = write_all(flush, rows);
    return code == SQLITE_OK && reserve != 0 ? write_metadata(metadata) : code;
  }));
  metadata_ = metadata;
  if (syncs_every_commit() && !rows.empty())
    durable_revision_.write(rows.back().record->item->modified);
  return {};
}

Result<void> SqliteFile::append(const std::vector<Record>& records, bool flush, AppendFate* fate) {
  SKIFF_CHECK(check_writable());
  if (flush) queue_flush(FlushScope::due);
  // The flush comes first, so that it writes no record that may be withdrawn.
  const std::vector<ItemPtr> due = take_flush(kFlushBatch);
  BufferChanges changes = removal_of(due);
  std::vector<Row> rows;
  rows.reserve(records.size());
  for (const Record& record : records) plan_write(record, changes, rows);
  // The revisions of volatile records are not on disk, but must not be reused after a crash. Half
  // of the reserve is kept for the time when the disk stalls.
  const Revision newest = records.back().item->modified;
  const bool reserve = (rows.size() < records.size() || !buffered_.empty()) &&
                       newest + kReservedRevisions / 2 > reserved_revision();
  last_append_rows_ = rows.size() + due.size();
  if (!rows.empty() || !due.empty() || reserve) {
    const Result<void> written = write_append(due, rows, reserve ? newest + kReservedRevisions : 0);
    if (!written) {
      flush_queue_.insert(flush_queue_.end(), due.begin(), due.end());
      return written;
    }
    last_write_ = records.back().time;
  } else if (records.back().time - last_write_ > std::chrono::seconds(5)) {
    sqlite3_db_release_memory(db_);  // an idle server only renews Leases, and needs no page cache
  }
  last_revision_ = newest;
  if (fate == nullptr || fate->keep()) {
    apply(std::move(changes));
    return {};
  }
  apply(removal_of(due));
  for (const Row& row : rows) withdrawn_rows_.push_back(row.record->item->modified);
  SKIFF_CHECK(remove_withdrawn());
  return unavailable("the write was withdrawn");
}

// Marks the main file as in use, so that a copy without its WAL can be detected.
Result<void> SqliteFile::mark_open() {
  set_synchronous(syncs_every_commit());
  SKIFF_CHECK(recover_from_failed_sync());
  if (metadata_.open) return {};
  Metadata metadata = metadata_;
  metadata.open = true;
  SKIFF_CHECK(transaction([&] { return write_metadata(metadata); }));
  SKIFF_CHECK(checkpoint());
  metadata_ = metadata;
  return {};
}

// After a failed sync, the kernel may drop the dirty pages and report success next time
// (https://lwn.net/Articles/752063/). Checkpoint the WAL first, which writes the data again.
Result<void> SqliteFile::recover_from_failed_sync() {
  if (!vfs_->disk().sync_failed) return {};
  SKIFF_TRY(const CheckpointResult m, checkpoint());
  if (m.checkpointed_pages < m.wal_pages) {
    return unavailable("failed to write " + path() + ": recovering from a disk error; try again");
  }
  vfs_->disk().sync_failed = false;
  return {};
}

void SqliteFile::set_synchronous(bool wait) {
  if (synchronous_ == wait) return;
  exec(wait ? "PRAGMA synchronous=FULL" : "PRAGMA synchronous=NORMAL");
  synchronous_ = wait;
}

Result<void> SqliteFile::flush_all() {
  SKIFF_CHECK(remove_withdrawn());
  queue_flush(FlushScope::all);
  while (!flush_queue_.empty()) {
    const std::vector<ItemPtr> due = take_flush(kFlushBatch);
    SKIFF_CHECK(transaction([&] { return write_all(due, {}); }));
    apply(removal_of(due));
  }
  return {};
}

Result<void> SqliteFile::sync() {
  if (buffered_.empty() && !metadata_.open) return {};
  SKIFF_CHECK(mark_open());
  SKIFF_CHECK(flush_all());
  return sync_wal();
}

Result<void> SqliteFile::close() {
  SKIFF_CHECK(check_writable());
  if (metadata_.open) {
    set_synchronous(syncs_every_commit());
    SKIFF_CHECK(recover_from_failed_sync());
    SKIFF_CHECK(flush_all());
    Metadata metadata = metadata_;
    metadata.open = false;
    metadata.clean = true;
    metadata.reserved_revision = last_revision_;
    SKIFF_CHECK(transaction([&] { return write_metadata(metadata); }));
    metadata_ = metadata;
  }
  // Delete the WAL only if it is fully checkpointed, which can fail on a full disk.
  const auto checkpointed = checkpoint();
  if (checkpointed && checkpointed->checkpointed_pages == checkpointed->wal_pages) {
    sqlite3_db_config(db_, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 0, nullptr);
  }
  return {};
}

Result<Connection::CheckpointResult> SqliteFile::checkpoint() {
  auto checkpointed = Connection::checkpoint();
  if (checkpointed && checkpointed->checkpointed_pages == checkpointed->wal_pages)
    wal_pages_ = vacuumed_pages_ = 0;
  return checkpointed;
}

std::int64_t SqliteFile::size_in_bytes() {
  page_count_.step();
  const std::int64_t pages = page_count_.integer(0);
  page_count_.reset();
  return pages * kPageSize;
}

}  // namespace skiff::store
