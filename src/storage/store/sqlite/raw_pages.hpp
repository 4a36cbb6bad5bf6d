// Reads SQLite's files without SQLite, which stops at the first damage. No input is trusted. The
// layouts are in https://www.sqlite.org/fileformat.html. All functions block.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace skiff::store {

using PageNumber = std::uint32_t;  // from 1
using WalChecksum = std::array<std::uint32_t, 2>;

struct WalFrame {
  std::uint64_t index = 0;
  PageNumber page = 0;
  PageNumber database_pages = 0;  // not 0 in the last frame of a transaction
  WalChecksum checksum{};
  bool intact = false;
};

// The frames that were written since the write-ahead log was last restarted.
struct WalContents {
  std::vector<WalFrame> frames;  // in order; one whose salt is damaged is left out
  std::size_t recoverable = 0;   // how many precede the first damage, where SQLite stops
};
WalContents scan_wal(int fd);
// These return "" if the page cannot be read.
std::string read_wal_page(int fd, const WalFrame& frame);
std::string read_database_page(int fd, PageNumber page);

std::uint32_t big_endian_word(std::string_view bytes, std::size_t at);

struct RawCell {
  std::int64_t rowid = 0;
  std::size_t columns = 0;
  std::size_t bytes_in_page = 0;
  std::string payload;  // shorter than it should be if an overflow page is missing

  // 0 or empty if the column is missing or has another type.
  std::int64_t integer(std::size_t column) const;
  std::string_view bytes(std::size_t column) const;

  struct Column {
    std::uint64_t type = 0;
    std::uint64_t offset = 0;
  };
  std::array<Column, 10> layout{};
};

inline constexpr char kTableLeafPage = 13;
inline constexpr char kTableInteriorPage = 5;

using PageReader = std::function<std::string(PageNumber)>;
// The rows in a leaf page of a table; none for any other page. An empty element stands for a cell
// that cannot be parsed. `overflow` may be empty.
std::vector<std::optional<RawCell>> read_cells(std::string_view page, const PageReader& overflow);
// Whether the page is a leaf whose cells and free space add up to its size, so that it lacks none.
bool is_whole_leaf(std::string_view page);
// The pages that an interior page of a table points to; none for any other page.
std::vector<PageNumber> read_children(std::string_view page);

}  // namespace skiff::store
