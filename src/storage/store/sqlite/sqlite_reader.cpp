#include "sqlite/sqlite_reader.hpp"

#include <algorithm>

#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/storage/store/checksum.hpp"

namespace skiff::store {
namespace {

constexpr std::size_t kReadBytes = 2U << 20U;
constexpr std::size_t kReadRows = 2000;
constexpr std::int64_t kSearchRows = 10'000;  // rows scanned per slice
constexpr std::size_t kFetchRows = 500;

}  // namespace

Result<void> SqliteReader::open() {
  SKIFF_CHECK(Connection::open());
  int code = exec(
      "PRAGMA cache_size=-256; PRAGMA cell_size_check=ON; PRAGMA temp_store=MEMORY; "
      "PRAGMA trusted_schema=OFF; PRAGMA synchronous=FULL");
  const std::pair<Statement*, const char*> statements[] = {
      {&read_, "SELECT " SKIFF_RECORD_COLUMNS " FROM records WHERE revision>?1 ORDER BY revision"},
      {&by_revision_, "SELECT " SKIFF_RECORD_COLUMNS " FROM records WHERE revision=?1"},
      {&records_,
       "SELECT revision, flags, key FROM records WHERE revision>?1 AND revision<=?2"
       " ORDER BY revision LIMIT ?3"},
      {&blocks_,
       "SELECT ended, checksum, directory FROM history WHERE ended>?1 ORDER BY ended LIMIT 1"},
      {&rows_, "SELECT " SKIFF_BLOCK_COLUMNS " FROM history WHERE ended=?1"},
  };
  for (const auto& [statement, sql] : statements) {
    if (code == SQLITE_OK) code = statement->prepare(db_, sql);
  }
  return code == SQLITE_OK ? Result<void>() : error(code, "read");
}

Result<void> SqliteReader::begin_replay(Revision archived_revision, const RowDigest& expected) {
  expected_ = expected;
  found_ = RowDigest();
  superseded_.clear();
  next_superseded_ = 0;
  replayed_revision_ = 0;
  Statement tail;
  int code = tail.prepare(db_, "SELECT previous FROM records WHERE revision>?1 AND previous>0");
  if (code != SQLITE_OK) return error(code, "read");
  tail.bind(1, archived_revision);
  while ((code = tail.step()) == SQLITE_ROW) superseded_.push_back(tail.integer(0));
  if (code != SQLITE_DONE) return error(code, "read");
  std::sort(superseded_.begin(), superseded_.end());
  return {};
}

Result<std::vector<Record>> SqliteReader::read() {
  std::vector<Record> records;
  std::size_t bytes = 0;
  read_.bind(1, replayed_revision_);
  int code = SQLITE_ROW;
  while (bytes < kReadBytes && records.size() < kReadRows && (code = read_.step()) == SQLITE_ROW) {
    replayed_revision_ = read_.integer(0);
    if (replayed_revision_ <= expected_.until)
      found_.add({replayed_revision_, read_.integer(1), read_.integer(3)});
    while (next_superseded_ < superseded_.size() &&
           superseded_[next_superseded_] < replayed_revision_)
      ++next_superseded_;
    const bool superseded = next_superseded_ < superseded_.size() &&
                            superseded_[next_superseded_] == replayed_revision_;
    if (superseded || (static_cast<unsigned>(read_.integer(3)) & kErase) != 0) continue;
    auto record = decode(raw_record(read_));
    if (!record) {
      read_.reset();
      return record.error();
    }
    bytes += record->item->value.size() + record->item->key.size() + sizeof(Item);
    records.push_back(std::move(*record));
  }
  read_.reset();
  if (code != SQLITE_ROW && code != SQLITE_DONE) return error(code, "read");
  if (!records.empty()) return records;
  superseded_ = {};
  SKIFF_CHECK(compare_digests(found_, expected_));
  return records;
}

// Search `records` before `history`, so that a row that moves concurrently is seen at least once.
Result<bool> SqliteReader::search(Search& search) {
  auto done = search.records_done ? search_history(search) : search_records(search);
  search.enforce_max_results();
  return done;
}

Result<bool> SqliteReader::search_records(Search& search) {
  if (search.records_cursor == 0 && !search.state) search.records_cursor = search.after;
  records_.bind(1, search.records_cursor).bind(2, search.until).bind(3, kSearchRows);
  std::int64_t scanned = 0;
  int code = SQLITE_ROW;
  for (; (code = records_.step()) == SQLITE_ROW; ++scanned) {
    search.records_cursor = records_.integer(0);
    const std::string_view key = records_.bytes(2);
    if (!search.range.contains(key)) continue;
    if (search.state) {
      const bool erase = (static_cast<unsigned>(records_.integer(1)) & kErase) != 0;
      search.newest[std::string(key)].revision =
          erase ? -search.records_cursor : search.records_cursor;
    } else {
      search.found[search.records_cursor].first = key;
    }
  }
  records_.reset();
  if (code != SQLITE_DONE) return error(code, "read");
  if (scanned < kSearchRows) {
    search.records_done = true;
    search.position = 2 * (search.state ? search.until : search.after);
  }
  return false;
}

void SqliteReader::add_if_matching(Search& search, const BlockEntry& entry, std::int64_t block) {
  if (entry.revision > search.until || !search.range.contains(entry.key)) return;
  const Search::RowLocation location{entry.revision, block};
  if (!search.state) {
    if (entry.revision > search.after) search.found[entry.revision] = {entry.key, location};
  } else if (search.until < entry.position / 2) {
    Search::RowLocation& newest = search.newest[entry.key];
    if (entry.revision >= std::abs(newest.revision)) newest = location;
  }
}

Result<SqliteReader::Block> SqliteReader::next_block(std::int64_t position) {
  blocks_.reset();
  const int code = blocks_.bind(1, position).step();
  Block block;
  if (code == SQLITE_ROW) {
    block.position = blocks_.integer(0);
    block.directory = blocks_.bytes(2);
    const auto seed = static_cast<std::uint64_t>(block.position);
    const auto sum = static_cast<std::uint64_t>(blocks_.integer(1));
    if (sum != checksum(block.directory, seed)) {
      return damaged("the directory of a block does not match its checksum");
    }
  } else if (code != SQLITE_DONE) {
    return error(code, "read");
  }
  return block;
}

// Scans all later blocks. The cost depends on their directories, not on their values.
Result<bool> SqliteReader::search_history(Search& search) {
  std::int64_t scanned = 0;
  Result<Block> block = next_block(search.position);
  for (; block && block->position != 0; block = next_block(search.position)) {
    BlockDirectory directory(block->directory);
    for (; directory.next(); ++scanned) add_if_matching(search, directory.entry(), block->position);
    if (directory.damaged()) block = damaged("the directory of a block cannot be read");
    if (!block) break;
    search.position = block->position;
    if (scanned >= kSearchRows) break;
  }
  blocks_.reset();
  if (!block) return block.error();
  return block->position == 0;
}

// Keys absent at that revision also count, because the keys after them are unknown.
void SqliteReader::Search::enforce_max_results() {
  const auto count = static_cast<std::ptrdiff_t>(max_results);
  if (newest.size() / 2 >= max_results) {
    const auto cut = std::next(newest.begin(), count);
    range.end = cut->first;
    newest.erase(cut, newest.end());
  }
  if (found.size() / 2 >= max_results) {
    const auto cut = std::next(found.begin(), count);
    until = cut->first - 1;
    found.erase(cut, found.end());
  }
}

void SqliteReader::Search::truncate(std::size_t limit) {
  std::erase_if(newest, [](const auto& entry) { return entry.second.revision <= 0; });
  if (limit == 0) return;
  if (newest.size() > limit) {
    newest.erase(std::next(newest.begin(), static_cast<std::ptrdiff_t>(limit)), newest.end());
  }
  if (found.size() > limit) {
    found.erase(std::next(found.begin(), static_cast<std::ptrdiff_t>(limit)), found.end());
  }
}

std::vector<SqliteReader::FetchRequest> SqliteReader::take(Search& search, std::size_t limit) {
  std::vector<FetchRequest> requests;
  limit = std::min(limit, kFetchRows);
  for (auto it = search.newest.begin(); it != search.newest.end() && requests.size() < limit;) {
    requests.push_back({it->first, it->second, std::nullopt});
    it = search.newest.erase(it);
  }
  for (auto it = search.found.begin(); it != search.found.end() && requests.size() < limit;) {
    it->second.second.revision = it->first;
    requests.push_back({std::move(it->second.first), it->second.second, std::nullopt});
    it = search.found.erase(it);
  }
  return requests;
}

Result<void> SqliteReader::fetch_from_records(FetchRequest& request) {
  const int code = by_revision_.bind(1, request.location.revision).step();
  Result<void> outcome;
  if (code == SQLITE_ROW) {
    auto record = decode(raw_record(by_revision_));
    if (record) {
      request.record = std::move(*record);
    } else {
      outcome = record.error();
    }
  } else if (code != SQLITE_DONE) {
    outcome = error(code, "read");
  }
  by_revision_.reset();
  return outcome;
}

// Finds rows that moved from `records` to `history` during the search.
Result<void> SqliteReader::find_archived(std::int64_t position,
                                         std::vector<FetchRequest>& requests) {
  std::map<Revision, Search::RowLocation*> missing;
  for (FetchRequest& request : requests) {
    if (request.location.block == 0 && !request.record)
      missing[request.location.revision] = &request.location;
  }
  while (!missing.empty()) {
    SKIFF_TRY(const auto block, next_block(position));
    if (block.position == 0) break;
    BlockDirectory directory(block.directory);
    while (directory.next()) {
      const BlockEntry& entry = directory.entry();
      const auto it = missing.find(entry.revision);
      if (it == missing.end()) continue;
      *it->second = {entry.revision, block.position};
      missing.erase(it);
    }
    position = block.position;
  }
  blocks_.reset();
  return {};
}

// The block may have been rewritten or dropped since the search. The log notices what is missing.
Result<void> SqliteReader::fetch_block(std::int64_t position,
                                       const std::map<Revision, FetchRequest*>& wanted) {
  const ScopeExit reset([this] { rows_.reset(); });
  const int code = rows_.bind(1, position).step();
  if (code == SQLITE_DONE) return {};
  if (code != SQLITE_ROW) return error(code, "read");
  const StoredBlock block = stored_block(rows_);
  if (!block.has_intact_directory())
    return damaged("the directory of a block does not match its checksum");
  for (BlockDirectory directory(block.directory); directory.next();) {
    const auto request = wanted.find(directory.entry().revision);
    if (request == wanted.end()) continue;
    RawRecord raw;
    if (!read_block_row(block.rows, directory.entry(), raw))
      return damaged("a block of superseded versions cannot be read");
    SKIFF_TRY(request->second->record, decode(raw));
  }
  return {};
}

Result<void> SqliteReader::fetch_blocks(std::vector<FetchRequest>& requests) {
  std::map<std::int64_t, std::map<Revision, FetchRequest*>> by_block;
  for (FetchRequest& request : requests) {
    const auto [revision, block] = request.location;
    if (block != 0) by_block[block][revision] = &request;
  }
  for (const auto& [position, wanted] : by_block) SKIFF_CHECK(fetch_block(position, wanted));
  return {};
}

Result<std::vector<Record>> SqliteReader::fetch(Search& search, std::size_t limit) {
  return fetch_all(take(search, limit), search.position);
}

// The size of a version is known only once it is read.
Result<std::vector<Record>> SqliteReader::fetch_page(Search& search, std::size_t limit,
                                                     std::size_t bytes) {
  std::vector<Record> page;
  for (std::size_t read = 0; read < bytes && page.size() < limit && !search.newest.empty();) {
    SKIFF_TRY(auto next, fetch(search, 1));
    for (Record& record : next) {
      read += record.item->value.size() + record.item->key.size() + sizeof(Item);
      page.push_back(std::move(record));
    }
  }
  return page;
}

// A superseded version is archived together with the record that superseded it.
Result<std::vector<Record>> SqliteReader::superseded_by(std::span<const Record> records) {
  std::vector<FetchRequest> requests;
  std::int64_t position = 0;
  for (const Record& record : records) {
    if (record.previous == 0) continue;
    if (requests.empty()) position = 2 * record.item->modified - 1;
    requests.push_back({record.item->key, {record.previous, 0}, std::nullopt});
  }
  return fetch_all(std::move(requests), position);
}

Result<std::vector<Record>> SqliteReader::fetch_all(std::vector<FetchRequest> requests,
                                                    std::int64_t position) {
  for (FetchRequest& request : requests) {
    if (request.location.block == 0) SKIFF_CHECK(fetch_from_records(request));
  }
  SKIFF_CHECK(find_archived(position, requests));
  SKIFF_CHECK(fetch_blocks(requests));
  std::vector<Record> records;
  for (FetchRequest& request : requests) {
    // A missing record was either compacted, which the log detects, or volatile and overwritten.
    if (request.record) records.push_back(std::move(*request.record));
  }
  return records;
}

}  // namespace skiff::store
