#include "sqlite/sqlite_base.hpp"

#include <fcntl.h>

#include <cerrno>
#include <cstring>
#include <future>

#include "record_codec.hpp"
#include "skiff/storage/store/data_keys.hpp"
#include "skiff/storage/store/format.hpp"

namespace skiff::store {
namespace {

constexpr std::size_t kMaxAuthors = 1024;

}  // namespace

void run_and_wait(BlockingPool& pool, std::function<void()> work) {
  const auto task = std::make_shared<std::packaged_task<void()>>(std::move(work));
  std::future<void> done = task->get_future();
  pool.post([task] { (*task)(); });
  done.get();
}

void drop_page_cache(int fd) { ::posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED); }

std::string directory_of(const std::string& path) {
  const std::size_t slash = path.rfind('/');
  if (slash == std::string::npos) return ".";
  return slash == 0 ? "/" : path.substr(0, slash);
}

std::string durable_revision_path(const std::string& path) { return path + "-mark"; }

Result<void> Connection::open() {
  constexpr int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX;
  const int code = sqlite3_open_v2(path().c_str(), &db_, flags, vfs_->name());
  if (code != SQLITE_OK) return error(code, "open");
  sqlite3_extended_result_codes(db_, 1);
  sqlite3_busy_timeout(db_, 0);
  sqlite3_db_config(db_, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, nullptr);
  return {};
}

std::int64_t Connection::query_int(const char* sql, int& code) {
  Statement statement;
  code = statement.prepare(db_, sql);
  if (code != SQLITE_OK) return 0;
  code = statement.step();
  const std::int64_t value = code == SQLITE_ROW ? statement.integer(0) : 0;
  if (code == SQLITE_ROW || code == SQLITE_DONE) code = SQLITE_OK;
  return value;
}

Result<Connection::CheckpointResult> Connection::checkpoint() {
  const ThreadLock lock(vfs_->checkpoint_mutex());
  CheckpointResult m;
  const int code = sqlite3_wal_checkpoint_v2(db_, nullptr, SQLITE_CHECKPOINT_PASSIVE, &m.wal_pages,
                                             &m.checkpointed_pages);
  if (code != SQLITE_OK) return error(code, "write");
  return m;
}

Result<void> Connection::sync_wal() {
  sqlite3_file* wal = nullptr;
  if (sqlite3_file_control(db_, "main", SQLITE_FCNTL_JOURNAL_POINTER, &wal) != SQLITE_OK) return {};
  if (wal == nullptr || wal->pMethods == nullptr) return {};
  const int code = wal->pMethods->xSync(wal, SQLITE_SYNC_NORMAL | SQLITE_SYNC_DATAONLY);
  return code == SQLITE_OK ? Result<void>() : error(code, "write");
}

Error Connection::damaged(std::string_view reason) const {
  return make_error(
      Code::internal, kDamagedDatabase,
      fmt::format("the database {} is corrupt ({}){}", path(), reason, kRestoreAdvice));
}

Error Connection::checksum_error(const RawRecord& raw) const {
  return damaged(fmt::format("record {} does not match its checksum", raw.revision));
}

Result<void> Connection::compare_digests(const RowDigest& found, const RowDigest& expected) const {
  if (found.rows != expected.rows) {
    return damaged(fmt::format("it has {} records instead of {}", found.rows, expected.rows));
  }
  if (found.hash != expected.hash) return damaged("its records do not match their hash");
  return {};
}

Error Connection::error(int code, std::string_view operation) const {
  last_error_ = code;
  const std::string what = std::string(operation) + " " + path();
  const int system_errno = db_ != nullptr ? sqlite3_system_errno(db_) : 0;
  const std::string cause = system_errno != 0 ? std::strerror(system_errno) : sqlite3_errstr(code);
  const bool full =
      (code & 0xff) == SQLITE_FULL ||
      ((code & 0xff) == SQLITE_IOERR && (system_errno == ENOSPC || system_errno == EDQUOT));
  if (full) {
    return make_error(
        Code::unavailable, kDiskFull,
        "failed to " + what + ": the disk is full; writes resume when space is available");
  }
  if (code == SQLITE_IOERR_LOCK || code == SQLITE_IOERR_RDLOCK || code == SQLITE_NOLFS) {
    return invalid("failed to lock " + path() + ": its filesystem does not support locking (" +
                   cause + "); choose a data directory on a local disk");
  }
  switch (code & 0xff) {
    case SQLITE_CORRUPT:
    case SQLITE_NOTADB:
      return damaged(sqlite3_errstr(code));
    case SQLITE_INTERRUPT:
      return {Code::canceled, "stopped before it could " + what};
    case SQLITE_BUSY:
    case SQLITE_LOCKED:
      return {Code::unavailable, "another skiff uses " + directory_of(path()) +
                                     ": stop it, or choose another data directory"};
    case SQLITE_CANTOPEN:
      return {Code::unavailable, "failed to open " + path() + ": " + cause +
                                     "; its directory must exist and be writable"};
    case SQLITE_READONLY:
    case SQLITE_PERM:
    case SQLITE_AUTH:
      return {Code::forbidden, "failed to " + what + ": no permission to write it (" + cause + ")"};
    default:
      return {Code::unavailable, "failed to " + what + ": " + cause + "; check the disk"};
  }
}

Author Connection::author_of(std::string_view name) {
  if (name.empty()) return nullptr;
  std::string key(name);
  if (const auto it = authors_.find(key); it != authors_.end()) return it->second;
  if (authors_.size() >= kMaxAuthors) authors_.clear();
  auto author = std::make_shared<const std::string>(key);
  authors_.emplace(std::move(key), author);
  return author;
}

RawRecord Connection::raw_record(const Statement& row, int first) {
  RawRecord raw;
  raw.revision = row.integer(first);
  raw.previous = row.integer(first + 1);
  raw.created = row.integer(first + 2);
  raw.flags = static_cast<unsigned>(row.integer(first + 3));
  raw.checksum = static_cast<std::uint64_t>(row.integer(first + 4));
  raw.key = row.bytes(first + 5);
  raw.attributes = row.bytes(first + 6);
  raw.value = row.bytes(first + 7);
  raw.time = row.integer(first + 8);
  raw.author = row.bytes(first + 9);
  return raw;
}

Result<Record> Connection::decode(const RawRecord& raw) {
  if (checksum_of(raw) != raw.checksum) return checksum_error(raw);
  Result<Record> record = decode_record(raw, options_->encryptor.get(), path());
  if (record) record->author = author_of(raw.author);
  return record;
}

Result<Record> decode_record(const RawRecord& raw, const Encryptor* encryptor,
                             const std::string& path) {
  auto item = std::make_shared<Item>();
  Record record;
  item->modified = raw.revision;
  item->created = raw.created;
  item->key = raw.key;
  item->value = raw.value;
  const bool decoded = decode_attributes(raw.attributes, item->attributes);
  record.previous = raw.previous;
  record.erase = (raw.flags & kErase) != 0;
  record.is_volatile = (raw.flags & kVolatile) != 0;
  record.time = WallTime{std::chrono::microseconds(raw.time)};
  if (!decoded) {
    return make_error(Code::internal, kDamagedDatabase,
                      fmt::format("failed to decode record {} in {}", raw.revision, path));
  }
  if ((raw.flags & kEncrypted) != 0) {
    if (encryptor == nullptr) {
      return invalid(
          "values in " + path +
          " are encrypted and no key was given; provide the key that was used to write them");
    }
    auto plaintext = encryptor->decrypt(item->key, item->value);
    if (!plaintext) {
      Error error = annotate(plaintext.error(), "failed to decrypt " + item->key + " in " + path);
      if (error.reason != kUnreadableKeys) error.reason = kDamagedDatabase;
      return error;
    }
    item->value = std::move(*plaintext);
  }
  record.item = std::move(item);
  return record;
}

}  // namespace skiff::store
