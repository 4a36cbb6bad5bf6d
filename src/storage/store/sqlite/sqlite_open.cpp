// Checks, opens and creates the database file.
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "skiff/lib/base/log.hpp"
#include "skiff/storage/store/format.hpp"
#include "sqlite/sqlite_file.hpp"
#include "sqlite/sqlite_open.hpp"

namespace skiff::store {
namespace {

// A new file survives a crash only after its directory is synced.
void sync_directory(const std::string& path) {
  const int fd = ::open(directory_of(path).c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (fd < 0) return;
  ::fsync(fd);
  ::close(fd);
}

}  // namespace

// f_type of statfs(2); the numbers are the kernel's (include/uapi/linux/magic.h).
std::string_view network_filesystem(std::int64_t type) {
  switch (type & 0xFFFFFFFF) {
    case 0x6969:
      return "NFS";
    case 0x517B:
    case 0xFF534D42:
    case 0xFE534D42:
      return "SMB";
    case 0x01021997:
      return "9p";
    case 0x5346414F:
    case 0x6B414653:
      return "AFS";
    case 0x00C36400:
      return "Ceph";
    default:
      return "";
  }
}

std::string_view network_filesystem_of(const std::string& path) {
  struct statfs fs {};
  if (::statfs(directory_of(path).c_str(), &fs) != 0) return "";
  return network_filesystem(static_cast<std::int64_t>(fs.f_type));
}

SqliteFile::SqliteFile(std::shared_ptr<const SqliteOptions> options,
                       std::shared_ptr<MeteredVfs> vfs, WriteMeter* meter)
    : Connection(std::move(options), vfs),
      durable_revision_(vfs, durable_revision_path(path())),
      meter_(meter) {}

SqliteFile::~SqliteFile() {
  for (Statement* s :
       {&begin_, &commit_, &insert_, &delete_, &previous_of_, &write_metadata_, &tail_,
        &superseded_, &insert_block_, &trim_blocks_, &trim_, &page_count_, &free_pages_}) {
    s->finalize();
  }
}

Result<std::unique_ptr<SqliteFile>> SqliteFile::open(SqliteOptions options,
                                                     std::shared_ptr<DiskState> disk,
                                                     WriteMeter* meter) {
  auto vfs = std::make_shared<MeteredVfs>(std::move(disk));
  auto shared = std::make_shared<const SqliteOptions>(std::move(options));
  auto file = std::unique_ptr<SqliteFile>(new SqliteFile(std::move(shared), std::move(vfs), meter));
  SKIFF_CHECK(file->connect());
  SKIFF_CHECK(file->prepare());
  SKIFF_TRY(file->newest_on_disk_, file->load_metadata());
  SKIFF_CHECK(file->check_durable_revision(file->newest_on_disk_));
  SKIFF_CHECK(file->load_digest());
  file->load_floors();
  // Other processes are locked out by now. But a reader that sees the WAL index during a commit
  // takes the write lock for a moment.
  constexpr int kBusyMilliseconds = 5000;
  sqlite3_busy_timeout(file->db_, kBusyMilliseconds);
  return file;
}

Result<std::unique_ptr<SqliteReader>> SqliteFile::reader() {
  auto reader = std::make_unique<SqliteReader>(options_, vfs_);
  SKIFF_CHECK(reader->open());
  SKIFF_CHECK(reader->begin_replay(metadata_.archived_revision, digest_.stored));
  return reader;
}

Result<void> SqliteFile::connect() {
  const std::string wal = path() + "-wal";
  const bool has_wal = vfs_->exists(wal);
  if (has_wal && !vfs_->exists(path())) {
    return make_error(
        Code::invalid, kDamagedDatabase,
        "found " + wal + " without its database " + path() + "; copy both, or restore a snapshot");
  }
  // SQLite takes a file of one byte for a new database, and deletes its write-ahead log.
  if (struct stat file{}; ::stat(path().c_str(), &file) == 0 && file.st_size == 1)
    return damaged("it is truncated");
  SKIFF_CHECK(Connection::open());
  if (sqlite3_db_readonly(db_, "main") == 1) {
    return Error{Code::forbidden, "failed to write " + path() +
                                      ": it, its directory or its filesystem is read-only; make it "
                                      "writable, or choose another data directory"};
  }
  std::int64_t format = 0;
  SKIFF_CHECK(check_format(format));
  int code = SQLITE_OK;
  if (format == 0) code = exec("PRAGMA page_size=4096; PRAGMA auto_vacuum=INCREMENTAL");
  if (code == SQLITE_OK) code = exec("PRAGMA journal_mode=WAL");
  if (code == SQLITE_OK) {
    code = exec(
        "PRAGMA synchronous=FULL; PRAGMA journal_size_limit=8388608; PRAGMA cache_size=-1024; "
        "PRAGMA cell_size_check=ON; PRAGMA temp_store=MEMORY; PRAGMA trusted_schema=OFF; "
        // Debian's SQLite would otherwise overwrite every freed page.
        "PRAGMA secure_delete=OFF");
  }
  if (code != SQLITE_OK) return error(code, "open");
  // In place of automatic checkpoints, which would run before the commit is acknowledged.
  sqlite3_wal_hook(
      db_,
      [](void* self, sqlite3*, const char*, int pages) {
        static_cast<SqliteFile*>(self)->wal_pages_ = pages;
        return SQLITE_OK;
      },
      this);
  if (format == 0) SKIFF_CHECK(create());
  const std::int64_t open = query_int("SELECT open FROM mark WHERE id=1", code);
  if (code == SQLITE_OK && open != 0 && !has_wal) {
    return make_error(Code::invalid, kDamagedDatabase,
                      path() + " was copied without " + wal +
                          ", which contains the newest writes; copy both, or restore a "
                          "snapshot (to continue without those writes: echo | tee " +
                          wal + " " + path() + "-restored)");
  }
  return {};
}

Result<void> SqliteFile::check_format(std::int64_t& format) {
  int code = SQLITE_OK;
  const std::int64_t application = query_int("PRAGMA application_id", code);
  if (code != SQLITE_OK) return error(code, "open");
  format = query_int("PRAGMA user_version", code);
  if (code != SQLITE_OK) return error(code, "open");
  const std::int64_t tables = query_int("SELECT count(*) FROM sqlite_master", code);
  if (code != SQLITE_OK) return error(code, "open");
  if (application == 0 && format == 0 && tables == 0) return {};
  if (application != kApplicationId || format < kFormat) {
    return make_error(Code::invalid, kDamagedDatabase,
                      path() +
                          " is not a skiff database: choose another data directory, or "
                          "move the file away");
  }
  if (format > kFormat) {
    return Error{Code::invalid,
                 fmt::format("{} was written by a newer skiff (format {}; this one reads up to "
                             "{}): use that version, or restore a snapshot made by this one",
                             path(), format, kFormat)};
  }
  return {};
}

Result<void> SqliteFile::run_script(const std::string& sql, std::string_view operation) {
  const int code = exec(("BEGIN IMMEDIATE;" + sql + "COMMIT").c_str());
  if (code == SQLITE_OK) return {};
  const Error failure = error(code, operation);
  if (sqlite3_get_autocommit(db_) == 0) exec("ROLLBACK");
  return failure;
}

Result<void> SqliteFile::create() {
  durable_revision_.remove();  // left by a previous database
  SKIFF_CHECK(run_script(
      fmt::format(
          "CREATE TABLE records(revision INTEGER PRIMARY KEY, previous INTEGER NOT NULL, created "
          "INTEGER NOT NULL, flags INTEGER NOT NULL, checksum INTEGER NOT NULL, key TEXT NOT NULL, "
          "attributes BLOB NOT NULL, value BLOB NOT NULL, time INTEGER NOT NULL, author TEXT NOT "
          "NULL);{}CREATE TABLE mark(id INTEGER PRIMARY KEY CHECK(id=1), compacted INTEGER NOT "
          "NULL, ceiling INTEGER NOT NULL, clean INTEGER NOT NULL, moved INTEGER NOT NULL, "
          "history_bytes INTEGER NOT NULL, open INTEGER NOT NULL);INSERT INTO mark VALUES(1, 0, 0, "
          "1, 0, 0, 0);PRAGMA application_id={};PRAGMA user_version={};",
          kHistoryTable, kApplicationId, kFormat),
      "create"));
  sync_directory(path());
  return {};
}

Result<void> SqliteFile::prepare() {
  const std::pair<Statement*, const char*> statements[] = {
      {&begin_, "BEGIN IMMEDIATE"},
      {&commit_, "COMMIT"},
      {&insert_, "INSERT INTO records(" SKIFF_RECORD_COLUMNS
                 ") VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10)"},
      {&delete_, "DELETE FROM records WHERE revision=?1 RETURNING previous, flags"},
      {&previous_of_, "SELECT previous FROM records WHERE revision=?1"},
      {&write_metadata_,
       "UPDATE mark SET compacted=?1, ceiling=?2, clean=?3, moved=?4, history_bytes=?5, open=?6"
       " WHERE id=1"},
      // `time` follows the value, whose pages are read to reach it. A new key does not need it.
      {&tail_,
       "SELECT revision, previous, iif(previous OR flags&1, time, 0), flags FROM records"
       " WHERE revision>?1 ORDER BY revision LIMIT ?2"},
      // Volatile records have no history.
      {&superseded_,
       "SELECT " SKIFF_RECORD_COLUMNS " FROM records WHERE revision=?1 AND (flags & 2)=0"},
      {&insert_block_,
       "INSERT INTO history(ended, until, bytes, checksum, directory, rows)"
       " VALUES(?1, ?2, ?3, ?4, ?5, ?6)"},
      {&trim_blocks_, "SELECT ended, until, bytes FROM history ORDER BY ended LIMIT ?1"},
      {&trim_, "DELETE FROM history WHERE ended<=?1"},
      {&directory_after_,
       "SELECT ended, bytes, checksum, directory FROM history WHERE ended>?1"
       " ORDER BY ended LIMIT 1"},
      {&page_count_, "PRAGMA page_count"},
      {&free_pages_, "PRAGMA freelist_count"},
  };
  for (const auto& [statement, sql] : statements) {
    const int code = statement->prepare(db_, sql);
    if (code == SQLITE_NOMEM) return error(code, "read");
    // A known format with missing tables means that the file was modified externally.
    if (code != SQLITE_OK) return damaged(sqlite3_errmsg(db_));
  }
  return {};
}

// Returns the newest revision that the file knows to have been written.
Result<Revision> SqliteFile::load_metadata() {
  int code = SQLITE_OK;
  Statement metadata;
  code = metadata.prepare(
      db_, "SELECT compacted, ceiling, clean, moved, history_bytes, open FROM mark WHERE id=1");
  if (code == SQLITE_OK) code = metadata.step();
  if (code == SQLITE_DONE) return damaged("its revision marker is missing");
  if (code != SQLITE_ROW) return error(code, "read");
  metadata_.compacted = metadata.integer(0);
  metadata_.reserved_revision = metadata.integer(1);
  metadata_.clean = metadata.integer(2) != 0;
  metadata_.archived_revision = metadata.integer(3);
  metadata_.history_bytes = metadata.integer(4);
  metadata_.open = metadata.integer(5) != 0;
  metadata.reset();
  Revision newest = query_int("SELECT max(revision) FROM records", code);
  if (code != SQLITE_OK) return error(code, "read");
  newest = std::max({newest, metadata_.compacted, metadata_.archived_revision});
  last_revision_ = std::max(newest, metadata_.reserved_revision);
  recovered_ = {last_revision_, metadata_.compacted, metadata_.clean ? 0 : last_revision_};
  const std::string tail =
      fmt::format("SELECT count(*) FROM records WHERE revision>{}", metadata_.archived_revision);
  tail_rows_ = static_cast<std::size_t>(query_int(tail.c_str(), code));
  if (code != SQLITE_OK) return error(code, "read");
  return newest;
}

Result<void> SqliteFile::open_history() {
  int code = SQLITE_OK;
  const std::int64_t oldest = query_int("SELECT until FROM history ORDER BY ended LIMIT 1", code);
  if (code != SQLITE_OK) return error(code, "read");
  if (oldest != 0) oldest_block_time_ = WallTime{std::chrono::microseconds(oldest)};
  return {};
}

Result<void> SqliteFile::check_durable_revision(Revision newest) {
  const auto durable = durable_revision_.read();
  if (!syncs_every_commit())
    durable_revision_.remove();  // relaxed durability may lose acknowledged writes
  if (!durable || *durable <= newest) return {};
  return make_error(
      Code::internal, kDamagedDatabase,
      fmt::format("{} ends at revision {}, but {} was already on disk: {}-wal is "
                  "corrupt, missing or mismatched; restore both files, or restore a "
                  "snapshot (to continue without those writes: mv {} {}-restored)",
                  path(), newest, *durable, path(), durable_revision_path(path()), path()));
}

}  // namespace skiff::store
