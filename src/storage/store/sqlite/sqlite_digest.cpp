// Maintains the table `digest` (row_digest.hpp).
#include <fmt/format.h>

#include "sqlite/sqlite_file.hpp"

namespace skiff::store {
namespace {

// Appended rows, or pages of large ones, after which the digest is stored. Storing it with every
// append would add a page to each commit.
constexpr std::size_t kDigestInterval = 64;

// The trigger keeps a skiff that does not know this table from leaving an outdated digest in it.
constexpr const char* kDigestSchema =
    "CREATE TABLE IF NOT EXISTS digest(id INTEGER PRIMARY KEY CHECK(id=1), until INTEGER NOT NULL,"
    " rows INTEGER NOT NULL, hash INTEGER NOT NULL, moved INTEGER NOT NULL);"
    "CREATE TRIGGER IF NOT EXISTS discard_digest AFTER UPDATE ON mark"
    " BEGIN DELETE FROM digest; END;";

}  // namespace

Result<void> SqliteFile::load_digest() {
  int code = SQLITE_OK;
  digest_.has_table = query_int("SELECT count(*) FROM sqlite_master WHERE name='digest'", code) > 0;
  Statement stored;
  if (digest_.has_table) code = stored.prepare(db_, "SELECT until, rows, hash, moved FROM digest");
  if (digest_.has_table && code == SQLITE_OK) code = stored.step();
  if (code == SQLITE_ROW) {
    digest_.stored = {stored.integer(0), stored.integer(1),
                      static_cast<std::uint64_t>(stored.integer(2))};
    if (stored.integer(3) != metadata_.archived_revision)
      return damaged("its revision marker is wrong");
  } else if (code != SQLITE_OK && code != SQLITE_DONE) {
    return error(code, "read");
  }
  digest_.due = code != SQLITE_ROW;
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

// The last step of every transaction.
int SqliteFile::write_digest() {
  if (!digest_.due && digest_.uncovered < kDigestInterval) return SQLITE_OK;
  const RowDigest& current = digest_.current;
  const std::string sql =
      fmt::format("{}INSERT OR REPLACE INTO digest VALUES(1, {}, {}, {}, {})",
                  digest_.has_table ? "" : kDigestSchema, current.until, current.rows,
                  static_cast<std::int64_t>(current.hash), digest_.archived_revision);
  digest_.stored = current;
  digest_.uncovered = 0;
  digest_.due = false;
  digest_.has_table = true;
  return exec(sql.c_str());
}

}  // namespace skiff::store
