// A second database connection on its own thread, which reads and checkpoints the WAL concurrently
// with the writer. Each call sees a consistent state, including writes since the previous call.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "sqlite/row_digest.hpp"
#include "sqlite/sqlite_base.hpp"

namespace skiff::store {

class SqliteReader final : private Connection {
 public:
  using Connection::checkpoint;
  using Connection::Connection;
  using Connection::sync_wal;

  Result<void> open();

  // Collects the revisions that the tail of `records` supersedes. Call before the first read().
  Result<void> begin_replay(Revision archived_revision, const RowDigest& expected);
  // Returns the next batch of current versions in revision order, or an empty one at the end. Fails
  // instead of ending if the rows do not match the digest.
  Result<std::vector<Record>> read();

  // A long read, done in slices so that checkpoints can run between them.
  struct Search {
    Range range;
    Revision after = 0;
    Revision until = 0;
    bool state = false;  // versions at `until`, else records in (after, until]
    // At most twice this many results are collected. Beyond that, `range` (state) or `until` is
    // narrowed.
    std::size_t max_results = SIZE_MAX;

    // Where a version was seen: `block` of `history`, or 0 for `records`.
    struct RowLocation {
      Revision revision = 0;  // 0: none; negative: a tombstone
      std::int64_t block = 0;
    };
    std::map<std::string, RowLocation> newest;                      // state: by key
    std::map<Revision, std::pair<std::string, RowLocation>> found;  // history
    Revision records_cursor = 0;                                    // `records` is read up to here
    std::int64_t position = 0;  // `history` is read up to here; see BlockEntry
    bool records_done = false;

    void enforce_max_results();
    void truncate(std::size_t limit);  // drops deleted keys; keeps `limit` results (0: all)
  };
  // Scans one slice. Returns true when the search is complete.
  Result<bool> search(Search& search);
  // Reads the next results and removes them from `search`: at most `limit`, and at most a few
  // hundred.
  Result<std::vector<Record>> fetch(Search& search, std::size_t limit = SIZE_MAX);
  // The same, but it stops once their values have `bytes`.
  Result<std::vector<Record>> fetch_page(Search& search, std::size_t limit, std::size_t bytes);
  // Returns the versions that `records`, which are in revision order, superseded.
  Result<std::vector<Record>> superseded_by(std::span<const Record> records);

 private:
  Result<bool> search_records(Search& search);
  Result<bool> search_history(Search& search);
  // A version to fetch, and the result.
  struct FetchRequest {
    std::string key;
    Search::RowLocation location;
    std::optional<Record> record;
  };
  static void add_if_matching(Search& search, const BlockEntry& entry, std::int64_t block);
  static std::vector<FetchRequest> take(Search& search, std::size_t limit);
  // Reads each version from its location. Those archived since the search are in blocks after
  // `position`.
  Result<std::vector<Record>> fetch_all(std::vector<FetchRequest> requests, std::int64_t position);
  Result<void> fetch_from_records(FetchRequest& request);
  Result<void> find_archived(std::int64_t position, std::vector<FetchRequest>& requests);
  Result<void> fetch_blocks(std::vector<FetchRequest>& requests);
  Result<void> fetch_block(std::int64_t position, const std::map<Revision, FetchRequest*>& wanted);
  // Returns the first block after `position`, or one with position 0 if there is none. Its
  // directory is valid until the next call.
  struct Block {
    std::int64_t position = 0;
    std::string_view directory;
  };
  Result<Block> next_block(std::int64_t position);

  Statement read_, by_revision_, records_, blocks_, rows_;
  std::vector<Revision> superseded_;  // ascending
  std::size_t next_superseded_ = 0;   // index into `superseded_`
  Revision replayed_revision_ = 0;
  RowDigest expected_, found_;
};

}  // namespace skiff::store
