// The row format of the table `history`: dozens to thousands of superseded versions per row, in the
// order they were superseded. See docs/internals/store.md for the rationale.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "skiff/storage/store/item.hpp"

namespace skiff::store {

// A record's unparsed columns. Valid as long as the buffer that they point into.
struct RawRecord {
  Revision revision = 0;
  Revision previous = 0;
  Revision created = 0;
  unsigned flags = 0;
  std::uint64_t checksum = 0;
  std::string_view key;
  std::string_view attributes;
  std::string_view value;
  std::int64_t time = 0;
  std::string_view author;
};
// Returns the checksum of the record's other columns, as stored in the file.
std::uint64_t checksum_of(const RawRecord& record);

struct BlockEntry;

class BlockWriter {
 public:
  // `position` (see BlockEntry) must not decrease. `superseded_time` is in Unix microseconds. The
  // last position and the latest time become the columns `ended` and `until`. Copies the bytes.
  void add(const RawRecord& record, std::int64_t position, std::int64_t superseded_time);
  // Adds a version from the `rows` of another block, unchanged. False if they are too short.
  bool copy(const BlockEntry& entry, std::string_view rows);

  bool empty() const noexcept { return rows_.empty(); }
  std::int64_t position() const noexcept { return position_; }                // of the last record
  std::int64_t superseded_time() const noexcept { return superseded_time_; }  // the latest
  std::size_t bytes() const noexcept { return directory_.size() + rows_.size(); }
  const std::string& directory() const noexcept { return directory_; }
  const std::string& rows() const noexcept { return rows_; }

 private:
  void add_entry(std::string_view key, Revision revision, std::int64_t position, std::size_t size);

  std::string directory_;
  std::string rows_;
  std::string key_;  // of the last record
  Revision revision_ = 0;
  std::int64_t position_ = 0;
  std::int64_t superseded_time_ = 0;
};

// The searchable fields of one record of a block.
struct BlockEntry {
  std::string key;
  Revision revision = 0;
  std::int64_t position = 0;  // twice the superseding revision, plus one for a tombstone
  std::size_t offset = 0;     // in the rows
  std::size_t size = 0;
};

// Reads a block's directory from front to back.
class BlockDirectory {
 public:
  explicit BlockDirectory(std::string_view directory) : rest_(directory) {}
  // Returns false at the end, and on corrupt input, which also sets damaged().
  bool next();
  const BlockEntry& entry() const noexcept { return entry_; }
  // What that version takes in the directory and the rows.
  std::size_t entry_bytes() const noexcept { return directory_bytes_ + entry_.size; }
  bool damaged() const noexcept { return damaged_; }

 private:
  std::string_view rest_;
  BlockEntry entry_;
  std::size_t directory_bytes_ = 0;
  bool damaged_ = false;
};

// A row of the table `history`. Valid as long as the buffer that it points into.
struct StoredBlock {
  std::int64_t position = 0;
  std::int64_t bytes = 0;
  std::int64_t checksum = 0;
  std::string_view directory;
  std::string_view rows;

  bool has_intact_directory() const;
  bool is_intact() const;
};

// The record that `entry` names, in the block's rows. False when there is none.
bool read_block_row(std::string_view rows, const BlockEntry& entry, RawRecord& out);

}  // namespace skiff::store
