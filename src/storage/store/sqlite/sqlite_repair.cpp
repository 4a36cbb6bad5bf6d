// Reads what a damaged database still has, and puts a new database in its place.
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <unordered_set>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "sqlite/sqlite_file.hpp"

namespace skiff::store {
namespace {

std::string staged_path(const std::string& path) { return path + ".new"; }

Result<void> unlink_if_present(const std::string& path) {
  if (::unlink(path.c_str()) == 0 || errno == ENOENT) return {};
  return errno_error(errno, "failed to delete " + path);
}

Result<void> remove_database(const std::string& path) {
  for (const char* suffix : {"", "-wal", "-journal", "-mark"})
    SKIFF_CHECK(unlink_if_present(path + suffix));
  return {};
}

// Links take no space, and leave the files in place until they are replaced.
Result<void> keep_damaged_files(const std::string& path, const std::string& directory) {
  const std::string kept = directory + "/" + path.substr(path.rfind('/') + 1);
  SKIFF_CHECK(remove_database(kept));
  for (const char* suffix : {"", "-wal"}) {
    if (::link((path + suffix).c_str(), (kept + suffix).c_str()) != 0 && errno != ENOENT)
      return errno_error(errno, fmt::format("failed to link {}{} to {}", path, suffix, directory));
  }
  return files::sync_parent_directory(kept);
}

}  // namespace

bool is_expendable(const RepairOptions& options, std::string_view key) {
  return std::ranges::any_of(options.expendable, [&](const Range& r) { return r.contains(key); });
}

// A checksum does not tell which column is damaged. The revision, the link and the flags of a
// damaged row count only if the digest covers them, and its key only if the flags agree with it.
Result<SqliteFile::Salvaged> SqliteFile::salvage(const RepairOptions& repair) {
  struct DamagedRow {
    Revision revision;
    std::string key;
    bool expendable;
    Error error;
  };
  std::vector<DamagedRow> damaged_rows;
  std::unordered_set<Revision> obsolete;
  std::unordered_map<std::string, Revision> newest;  // of the intact rows
  RowDigest found;
  SKIFF_CHECK(scan_rows(0, [&](const RawRecord& raw, const RowLinks& links) {
    const bool intact = checksum_of(raw) == raw.checksum;
    const bool covered = raw.revision <= digest_.stored.until;
    if (covered) found.add(links);
    if (intact || covered) obsolete.insert(raw.previous);
    if ((intact || covered) && (raw.flags & kErase) != 0) obsolete.insert(raw.revision);
    if (intact) {
      newest[std::string(raw.key)] = raw.revision;
    } else {
      const bool expendable = (raw.flags & kVolatile) != 0 && is_expendable(repair, raw.key);
      damaged_rows.push_back({raw.revision, std::string(raw.key), expendable, checksum_error(raw)});
    }
    return Result<void>();
  }));
  Salvaged out;
  for (DamagedRow& row : damaged_rows) {
    if (obsolete.contains(row.revision)) continue;
    if (!row.expendable) return row.error;
    out.dropped.push_back(std::move(row.key));
  }
  SKIFF_CHECK(compare_digests(found, digest_.stored));
  std::unordered_set<Revision> current;
  for (const auto& [key, revision] : newest) {
    if (!obsolete.contains(revision)) current.insert(revision);
  }
  SKIFF_CHECK(scan_rows(0, [&](const RawRecord& raw, const RowLinks&) -> Result<void> {
    if (!current.contains(raw.revision)) return {};
    SKIFF_TRY(Record record, decode(raw));
    out.state.push_back(std::move(record));
    return {};
  }));
  if (out.state.size() != current.size()) return damaged("its records differ between two reads");
  return out;
}

Result<void> SqliteFile::remove_staged() { return remove_database(staged_path(path())); }

// Leaves one synced file, which was read back from the disk.
Result<void> SqliteFile::write_staged(const RepairOptions& repair, Revision revision,
                                      std::vector<Record> state) {
  // The data keys precede the values that they encrypt. The order of the table fills its pages.
  std::ranges::sort(state, {}, [](const Record& record) {
    return std::pair(record.item->key != kDataKeysKey, record.item->modified);
  });
  SqliteOptions options = *options_;
  options.path = staged_path(path());
  options.durability = Durability::relaxed;
  // A sync that has failed for one database must not count as made up for by the other.
  const auto disk = std::make_shared<DiskState>();
  disk->bytes_counter = vfs_->disk().bytes_counter;
  disk->sync_counter = vfs_->disk().sync_counter;
  disk->fail_writes = vfs_->disk().fail_writes.load();
  std::int64_t rows = 0;
  {
    SKIFF_TRY(const auto file, open(options, disk));
    if (const Result<void> kept = file->fill_with_history(*this, repair, revision, state); !kept) {
      log::warn("store", "dropping the history", {{"cause", kept.error()}});
      SKIFF_CHECK(file->replace({revision, revision, revision}, source_of(state)));
    }
    rows = file->digest_.current.rows;
    SKIFF_CHECK(file->close());
    SKIFF_CHECK(file->checkpoint());  // close() ignores its failure
  }
  if (vfs_->exists(options.path + "-wal"))
    return unavailable("failed to write " + options.path + ": its write-ahead log remains");
  {
    const UniqueFd file(::open(options.path.c_str(), O_RDONLY | O_CLOEXEC));
    if (!file || ::fsync(file.get()) != 0)
      return errno_error(errno, "failed to write " + options.path);
    drop_page_cache(file.get());
  }
  SKIFF_TRY(const auto file, open(options, disk));
  SKIFF_TRY(const RowDigest found, file->verify_rows(0));
  SKIFF_CHECK(file->compare_digests(found, file->digest_.stored));
  if (found.rows != rows || std::cmp_less(rows, state.size()))
    return file->damaged("records are missing");
  return file->close();
}

// Returns false if the main file cannot be trusted to have all that the write-ahead log has.
Result<bool> SqliteFile::empty_wal() {
  if (const Result<void> verified = verify_files(); !verified) {
    if (verified.error().reason == kDamagedDatabase) return false;
    return verified.error();
  }
  const Result<CheckpointResult> done = checkpoint();
  if (!done && done.error().reason == kDiskFull) return done.error();
  return done && done->checkpointed_pages == done->wal_pages;
}

// Two files cannot be replaced at once, and the old write-ahead log would corrupt the new database.
// So it first gives way to one without frames, with which either database is complete. If the old
// one is not, it is left without any, which a start refuses.
Result<std::string> SqliteFile::rewrite(const RepairOptions& repair, Revision revision,
                                        std::vector<Record> state) {
  if (revision < last_revision_) return unavailable("the state in memory is behind the database");
  const auto next_step = [&hook = vfs_->disk().between_repair_steps] {
    return hook ? hook() : Result<void>();
  };
  const std::string wal = path() + "-wal";
  SKIFF_CHECK(remove_staged());
  const ScopeExit cleanup([this] { (void)remove_staged(); });  // or else at the next start
  SKIFF_CHECK(write_staged(repair, revision, std::move(state)));
  SKIFF_CHECK(next_step());
  SKIFF_TRY(const bool complete, empty_wal());
  SKIFF_CHECK(next_step());
  files::AtomicFile no_frames(wal);
  SKIFF_CHECK(no_frames.open());
  SKIFF_CHECK(no_frames.write("\n"));  // an empty file counts as missing
  SKIFF_CHECK(no_frames.sync());
  SKIFF_TRY(std::string directory, repair.make_directory());
  SKIFF_CHECK(keep_damaged_files(path(), directory));
  SKIFF_CHECK(next_step());
  refuse_writes();  // they would go to files that no start reads
  SKIFF_CHECK(complete ? no_frames.commit() : unlink_if_present(wal));
  SKIFF_CHECK(files::sync_parent_directory(wal));
  SKIFF_CHECK(next_step());
  SKIFF_CHECK(files::rename_durably(staged_path(path()), path()));
  SKIFF_CHECK(next_step());
  return directory;
}

Result<void> SqliteFile::check_writable() const {
  if (!refuses_writes_) return {};
  return unavailable("failed to write " + path() +
                     ": it is damaged; writes resume when it is repaired, see skiff status");
}

}  // namespace skiff::store
