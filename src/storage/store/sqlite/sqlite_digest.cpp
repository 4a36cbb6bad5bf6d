// Maintains the table `digest` (row_digest.hpp).
#include <fmt/format.h>

#include <unordered_set>

#include "sqlite/sqlite_file.hpp"

namespace skiff::store {
namespace {

// Appended rows, or pages of large ones, after which the digest is stored. Storing it with every
// append would add a page to each commit.
constexpr std::size_t kDigestInterval = 64;

// The trigger keeps a skiff that does not know a row of this table from leaving it outdated. The
// table of release 0.2.0 has a constraint that allows only one row.
constexpr const char* kDigestSchema =
    "DROP TABLE IF EXISTS digest;"
    "CREATE TABLE digest(id INTEGER PRIMARY KEY, until INTEGER NOT NULL,"
    " rows INTEGER NOT NULL, hash INTEGER NOT NULL, moved INTEGER NOT NULL);"
    "CREATE TRIGGER IF NOT EXISTS discard_digest AFTER UPDATE ON mark"
    " BEGIN DELETE FROM digest; END;";

}  // namespace

Result<void> SqliteFile::load_digest() {
  int code = SQLITE_OK;
  enum : std::int64_t { kNoTable, kTableOfOneRow, kTableOfTwoRows };
  const std::int64_t table =
      query_int("SELECT 1 + (instr(sql, 'CHECK')=0) FROM sqlite_master WHERE name='digest'", code);
  digest_.has_table = table == kTableOfTwoRows;
  Statement stored;
  if (table != kNoTable) {
    code = stored.prepare(db_, "SELECT until, rows, hash, moved FROM digest WHERE id=1");
    if (code == SQLITE_ERROR) return damaged(sqlite3_errmsg(db_));
    if (code == SQLITE_OK) code = stored.step();
  }
  if (code == SQLITE_ROW) {
    digest_.stored = {stored.integer(0), stored.integer(1),
                      static_cast<std::uint64_t>(stored.integer(2))};
    if (stored.integer(3) != metadata_.archived_revision)
      return damaged("its revision marker is wrong");
  } else if (code != SQLITE_OK && code != SQLITE_DONE) {
    return error(code, "read");
  }
  digest_.due = code != SQLITE_ROW || !digest_.has_table;
  digest_.open = metadata_.open;
  digest_.current = digest_.stored;
  digest_.archived_revision = metadata_.archived_revision;
  Statement newer;
  code = newer.prepare(db_, "SELECT revision, previous, flags FROM records WHERE revision>?1");
  if (code != SQLITE_OK) return error(code, "read");
  newer.bind(1, digest_.stored.until);
  while ((code = newer.step()) == SQLITE_ROW) {
    digest_.current.add({newer.integer(0), newer.integer(1), newer.integer(2)});
    ++digest_.uncovered;
  }
  return code == SQLITE_DONE ? Result<void>() : error(code, "read");
}

void SqliteFile::add_to_digest(const RowLinks& row, std::size_t bytes) {
  digest_.current.add(row);
  if (digest_.state && (row.flags & kVolatile) == 0)
    digest_.state->apply(row.revision, row.previous, (row.flags & kErase) != 0);
  digest_.uncovered += 1 + bytes / static_cast<std::size_t>(kPageSize);
  if (row.revision <= digest_.stored.until) digest_.due = true;
}

int SqliteFile::delete_row(Revision revision) {
  int code = delete_.bind(1, revision).step();
  if (code == SQLITE_ROW) {
    digest_.current.remove({revision, delete_.integer(0), delete_.integer(1)});
    digest_.due = true;
    code = delete_.step();
  }
  delete_.reset();
  return code == SQLITE_DONE ? SQLITE_OK : code;
}

// Empty if the rows cannot be read, which the periodic check then finds.
std::optional<StateDigest> SqliteFile::compute_state_digest() {
  Statement rows;
  int code = rows.prepare(db_, "SELECT revision, previous, flags FROM records ORDER BY 1 DESC");
  if (code != SQLITE_OK) return std::nullopt;
  StateDigest state;
  std::unordered_set<Revision> superseded;
  while ((code = rows.step()) == SQLITE_ROW) {
    const Revision revision = rows.integer(0);
    if (revision > digest_.archived_revision) superseded.insert(rows.integer(1));
    if ((rows.integer(2) & (kErase | kVolatile)) == 0 && !superseded.contains(revision))
      state.add_version(revision);
  }
  return code == SQLITE_DONE ? std::optional(state) : std::nullopt;
}

// The last step of every transaction. The first one of a write-ahead log stores the digests, so
// that all rows which they do not cover have the checksums of its frames.
int SqliteFile::write_digest() {
  if (!digest_.due && digest_.uncovered < kDigestInterval && wal_pages_ != 0) return SQLITE_OK;
  if (!digest_.state) digest_.state = compute_state_digest();
  const RowDigest& current = digest_.current;
  const auto row = [&](std::int64_t id, const RowDigest& digest, std::int64_t last_column) {
    return fmt::format("INSERT OR REPLACE INTO digest VALUES({}, {}, {}, {}, {});", id,
                       current.until, digest.rows, static_cast<std::int64_t>(digest.hash),
                       last_column);
  };
  std::string sql = digest_.has_table ? "" : kDigestSchema;
  sql += row(kRowDigestId, current, digest_.archived_revision);
  if (digest_.state) sql += row(kStateDigestId, *digest_.state, digest_.open ? 1 : 0);
  digest_.stored = current;
  digest_.uncovered = 0;
  digest_.due = false;
  digest_.has_table = true;
  return exec(sql.c_str());
}

// Covers the rows that the table does not, at no cost in pages.
void SqliteFile::mark_state() {
  if (!digest_.state || digest_.uncovered == 0 || !syncs_every_commit()) return;
  MarkedState marked{*digest_.state, vfs_->wal_end()};
  marked.digest.until = digest_.current.until;
  durable_revision_.write_state(marked);
}

}  // namespace skiff::store
