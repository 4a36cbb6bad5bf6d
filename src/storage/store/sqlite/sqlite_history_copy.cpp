// Gives the new database of a repair the history of the damaged one, if that is intact.
#include "sqlite/sqlite_file.hpp"

namespace skiff::store {
namespace {

// Writes wait for the copy, so it takes only the newest part.
constexpr std::int64_t kMaxCopiedHistoryBytes = 32 << 20;

}  // namespace

// The rows of `records` are part of the history. Expendable keys have none, and memory may have
// newer versions of them, so those come from `state`.
Result<void> SqliteFile::copy_rows(SqliteFile& from, const RepairOptions& repair,
                                   const std::vector<Record>& state) {
  const auto written = [this](int code) {
    return code == SQLITE_OK ? Result<void>() : error(code, "write");
  };
  std::unordered_map<Revision, const Record*> wanted;
  for (const Record& record : state) {
    if (!record.is_volatile) wanted[record.item->modified] = &record;
  }
  RowDigest found;
  SKIFF_CHECK(from.scan_rows(0, [&](const RawRecord& raw, const RowLinks& links) -> Result<void> {
    found.add(links);
    const bool is_volatile = (raw.flags & kVolatile) != 0;
    if (is_volatile && raw.previous == 0) return {};
    if (is_volatile || is_expendable(repair, raw.key)) return invalid("a Lease has a history");
    const auto current = wanted.extract(raw.revision);
    if (checksum_of(raw) == raw.checksum) return written(insert_row(raw));
    return current ? written(insert(*current.mapped(), raw.previous)) : from.checksum_error(raw);
  }));
  SKIFF_CHECK(from.compare_digests(found, from.digest_.current));
  if (!wanted.empty()) return from.damaged("records are missing");
  for (const Record& record : state) {
    if (record.is_volatile) SKIFF_CHECK(written(insert(record, 0)));
  }
  return {};
}

Result<void> SqliteFile::copy_blocks(SqliteFile& from, Metadata& metadata) {
  Statement row;
  int code =
      row.prepare(from.db_, "SELECT " SKIFF_BLOCK_COLUMNS ", until FROM history ORDER BY ended");
  if (code != SQLITE_OK) return from.error(code, "read");
  std::int64_t remaining = metadata.history_bytes;
  while ((code = row.step()) == SQLITE_ROW) {
    const StoredBlock block = stored_block(row);
    if (remaining > kMaxCopiedHistoryBytes) {
      metadata.compacted = std::max(metadata.compacted, block.position / 2);
      metadata.history_bytes -= block.bytes;
    } else if (!block.is_intact()) {
      return from.damaged("a block of its history does not match its checksums");
    } else if (code = insert_block(block, row.integer(5)); code != SQLITE_OK) {
      return error(code, "write");
    }
    remaining -= block.bytes;
  }
  if (code != SQLITE_DONE) return from.error(code, "read");
  return remaining == 0 ? Result<void>() : from.damaged("a block of its history is missing");
}

Result<void> SqliteFile::fill_with_history(SqliteFile& from, const RepairOptions& repair,
                                           Revision revision, const std::vector<Record>& state) {
  if (from.has_withdrawn_rows()) return unavailable("it has the rows of a withdrawn write");
  SKIFF_CHECK(mark_open());
  encryptor_ = from.encryptor_;
  Metadata metadata = from.metadata_;
  metadata.compacted = from.compacted();
  metadata.reserved_revision = revision;
  metadata.clean = false;  // earlier watches cannot resume
  metadata.open = true;
  Result<void> copied;
  const Result<void> committed = transaction([&] {
    digest_.state.reset();  // the rows link to versions that are not among them
    copied = copy_rows(from, repair, state);
    if (copied) copied = copy_blocks(from, metadata);
    return copied ? write_metadata(metadata) : SQLITE_ABORT;
  });
  if (!copied || !committed) return copied ? committed : copied;
  metadata_ = metadata;
  last_revision_ = revision;
  return {};
}

}  // namespace skiff::store
