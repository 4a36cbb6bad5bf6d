// A count and hash of the rows of `records`. A row's own checksum cannot show that the row is
// missing, and is not verified for rows that replay skips as deleted or superseded.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "skiff/storage/store/checksum.hpp"
#include "skiff/storage/store/item.hpp"

namespace skiff::store {

// The columns that decide whether a row is a live key.
struct RowLinks {
  Revision revision = 0;
  Revision previous = 0;
  std::int64_t flags = 0;
};

// Independent of the order in which rows are added and removed.
struct RowDigest {
  Revision until = 0;  // it covers all rows up to this revision
  std::int64_t rows = 0;
  std::uint64_t hash = 0;

  void add(const RowLinks& row) noexcept {
    until = std::max(until, row.revision);
    ++rows;
    hash += hash_of(row);
  }
  void remove(const RowLinks& row) noexcept {
    --rows;
    hash -= hash_of(row);
  }
  bool has_same_rows(const RowDigest& other) const noexcept {
    return rows == other.rows && hash == other.hash;
  }

 private:
  static std::uint64_t hash_of(const RowLinks& row) noexcept {
    char bytes[24];
    char* at = bytes;
    for (const std::int64_t column : {row.revision, row.previous, row.flags}) {
      for (unsigned shift = 0; shift < 64; shift += 8) *at++ = static_cast<char>(column >> shift);
    }
    return checksum(std::string_view(bytes, sizeof bytes));
  }
};

// The revisions of the current versions of all keys that are not volatile. Unlike the rows of
// `records`, those can be put together from other sources, so this verifies a salvaged state.
struct StateDigest : RowDigest {
  void add_version(Revision revision) noexcept { add({revision}); }
  void apply(Revision revision, Revision previous, bool erase) noexcept {
    if (!erase) add({revision});
    if (previous != 0) remove({previous});
  }
};

// The IDs of the rows of the table `digest`.
inline constexpr std::int64_t kRowDigestId = 1;
inline constexpr std::int64_t kStateDigestId = 2;

}  // namespace skiff::store
