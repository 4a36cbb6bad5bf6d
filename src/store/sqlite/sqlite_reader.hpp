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

  // Looks at what the tail of `records` supersedes; before the first read().
  Result<void> begin_replay(Revision moved, const RowDigest& expected);
  // Some of the newest versions of keys that exist, in order of revision; none: that was all.
  // Fails instead of ending if the rows do not match the digest.
  Result<std::vector<Record>> read();

  // A long read, done in slices so that checkpoints can run between them.
  struct Search {
    Range range;
    Revision after = 0;
    Revision until = 0;
    bool state = false;  // versions at `until`, else records in (after, until]
    // At most twice this many results are collected. Beyond that, `range` (state) or `until` is
    // narrowed.
    std::size_t most = SIZE_MAX;

    // Where a version was seen: `block` of `history`, or 0 for `records`.
    struct RowLocation {
      Revision revision = 0;  // 0: there is none, or it is an erase
      std::int64_t block = 0;
      std::size_t at = 0;
      std::size_t size = 0;
    };
    std::map<std::string, RowLocation> newest;                      // state: by key
    std::map<Revision, std::pair<std::string, RowLocation>> found;  // history
    Revision at = 0;                                                // `records` is read up to here
    std::int64_t ended = 0;  // `history` is read up to here: by when it was superseded
    bool records_done = false;

    void bound();                  // to `most`
    void keep(std::size_t limit);  // only the first of what was found; 0: all of it
  };
  // False when there is more to look at.
  Result<bool> search(Search& search);
  // The next rows of what was found, removed from it: at most `most`, and at most some hundred.
  Result<std::vector<Record>> fetch(Search& search, std::size_t limit = SIZE_MAX);
  // The versions that these superseded; they come in order of revision.
  Result<std::vector<Record>> superseded_by(std::span<const Record> records);

 private:
  Result<bool> search_records(Search& search);
  Result<bool> search_history(Search& search);
  // A version to be fetched, and what became of it.
  struct FetchRequest {
    std::string key;
    Search::RowLocation place;
    std::optional<Record> record;
  };
  static void consider(Search& search, const BlockEntry& entry, std::int64_t block);
  static std::vector<FetchRequest> take(Search& search, std::size_t limit);
  // From where they are seen; `ended`: what has moved since is in blocks behind that.
  Result<std::vector<Record>> fetch_all(std::vector<FetchRequest> wanted, std::int64_t ended);
  Result<void> fetch_live(FetchRequest& wanted);
  Result<void> find_moved(std::int64_t ended, std::vector<FetchRequest>& all);
  Result<void> fetch_blocks(std::vector<FetchRequest>& all);
  // The next block that ended after `ended`; its directory is good until the next call. Block 0:
  // there is none.
  struct Block {
    std::int64_t ended = 0;
    std::string_view directory;
  };
  Result<Block> next_block(std::int64_t ended);

  Statement read_, one_, records_, blocks_, rows_;
  std::vector<Revision> superseded_;  // ascending
  std::size_t passed_ = 0;            // of those
  Revision read_to_ = 0;
  RowDigest expected_, found_;
};

}  // namespace skiff::store
