#include "sqlite/raw_pages.hpp"

#include <sys/stat.h>

#include <algorithm>
#include <utility>

#include "skiff/lib/base/descriptor_io.hpp"
#include "sqlite/sqlite_base.hpp"

namespace skiff::store {
namespace {

constexpr std::size_t kPageBytes = kPageSize;
constexpr std::size_t kWalHeaderBytes = 32;
constexpr std::size_t kFrameHeaderBytes = 24;
constexpr std::size_t kWalFrameBytes = kFrameHeaderBytes + kPageBytes;
constexpr std::uint64_t kMaxPayloadBytes = 64U << 20U;

std::string read_exactly(int fd, std::uint64_t offset, std::size_t count) {
  Result<std::string> read = files::read_at(fd, offset, count, "the database");
  return read && read->size() == count ? std::move(*read) : "";
}

WalChecksum add_to_checksum(WalChecksum sum, std::string_view bytes, bool big_endian) {
  const auto word = [&](std::size_t at) {
    const std::uint32_t value = big_endian_word(bytes, at);
    return big_endian ? value : __builtin_bswap32(value);
  };
  for (std::size_t at = 0; at < bytes.size(); at += 8) {
    sum[0] += word(at) + sum[1];
    sum[1] += word(at + 4) + sum[0];
  }
  return sum;
}

WalChecksum checksum_at(std::string_view bytes, std::size_t at) {
  return {big_endian_word(bytes, at), big_endian_word(bytes, at + 4)};
}

// Reading beyond the end yields zeros, and moves `at` beyond the end.
std::uint64_t read_varint(std::string_view bytes, std::size_t& at) {
  std::uint64_t value = 0;
  for (int i = 0;; ++i) {
    const unsigned byte = at < bytes.size() ? static_cast<unsigned char>(bytes[at]) : 0U;
    ++at;
    if (i == 8) return value << 8U | byte;
    value = value << 7U | (byte & 0x7FU);
    if (byte < 0x80U) return value;
  }
}

std::uint64_t column_bytes(std::uint64_t type) {
  constexpr std::uint64_t kFixed[] = {0, 1, 2, 3, 4, 6, 8, 8, 0, 0, 0, 0};
  return type < 12 ? kFixed[type] : std::min((type - 12) / 2, kMaxPayloadBytes);
}

// How much of a payload is in the leaf page.
std::size_t local_payload_bytes(std::size_t size) {
  constexpr std::size_t kMax = kPageBytes - 35;
  constexpr std::size_t kMin = (kPageBytes - 12) * 32 / 255 - 23;
  if (size <= kMax) return size;
  const std::size_t filling = kMin + (size - kMin) % (kPageBytes - 4);
  return filling <= kMax ? filling : kMin;
}

std::optional<RawCell> read_cell(std::string_view page, std::size_t at,
                                 const PageReader& overflow) {
  RawCell cell;
  const std::size_t start = at;
  const std::uint64_t size = read_varint(page, at);
  cell.rowid = static_cast<std::int64_t>(read_varint(page, at));
  if (size > kMaxPayloadBytes) return std::nullopt;
  const std::size_t local = local_payload_bytes(static_cast<std::size_t>(size));
  if (at + local + (local < size ? 4 : 0) > page.size()) return std::nullopt;
  cell.bytes_in_page = at - start + local + (local < size ? 4 : 0);
  cell.payload = page.substr(at, local);
  PageNumber next = local < size ? big_endian_word(page, at + local) : 0;
  while (next != 0 && overflow && cell.payload.size() < size) {
    const std::string part = overflow(next);
    if (part.empty()) break;
    cell.payload.append(part, 4, static_cast<std::size_t>(size) - cell.payload.size());
    next = big_endian_word(part, 0);
  }
  at = 0;
  std::uint64_t offset = read_varint(cell.payload, at);
  const std::uint64_t header_end = offset;
  if (header_end > local) return std::nullopt;
  while (at < header_end) {
    if (cell.columns == cell.layout.size()) return std::nullopt;
    const std::uint64_t type = read_varint(cell.payload, at);
    cell.layout[cell.columns++] = {type, offset};
    offset += column_bytes(type);
  }
  if (cell.columns == 0) return std::nullopt;
  return cell;
}

std::size_t big_endian_half(std::string_view bytes, std::size_t at) {
  return big_endian_word(bytes.substr(at, 2), 0);
}

std::string_view column_data(const RawCell& cell, const RawCell::Column& column) {
  if (column.offset > cell.payload.size()) return {};
  return std::string_view(cell.payload)
      .substr(static_cast<std::size_t>(column.offset),
              static_cast<std::size_t>(column_bytes(column.type)));
}

}  // namespace

std::uint32_t big_endian_word(std::string_view bytes, std::size_t at) {
  std::uint32_t word = 0;
  for (const char byte : bytes.substr(at, 4)) word = word << 8U | static_cast<unsigned char>(byte);
  return word;
}

// Each frame has the checksum of all up to it, so that of its predecessor suffices to verify it.
WalContents scan_wal(int fd) {
  WalContents out;
  struct stat status {};
  if (::fstat(fd, &status) != 0 || std::cmp_less(status.st_size, kWalHeaderBytes)) return out;
  std::string header = read_exactly(fd, 0, kWalHeaderBytes);
  header.resize(kWalHeaderBytes);
  const bool big_endian = big_endian_word(header, 0) == 0x377F0683;
  WalChecksum previous = checksum_at(header, 24);
  const bool header_intact = big_endian_word(header, 0) != 0 &&
                             add_to_checksum({}, header.substr(0, 24), big_endian) == previous;
  std::optional<WalChecksum> salt;
  if (header_intact) salt = checksum_at(header, 16);
  const auto count =
      (static_cast<std::uint64_t>(status.st_size) - kWalHeaderBytes) / kWalFrameBytes;
  for (std::uint64_t i = 0; i < count; ++i) {
    const std::string read = read_exactly(fd, kWalHeaderBytes + i * kWalFrameBytes, kWalFrameBytes);
    if (read.empty()) continue;
    const std::string_view bytes = read;
    WalFrame frame{i, big_endian_word(bytes, 0), big_endian_word(bytes, 4), checksum_at(bytes, 16)};
    const WalChecksum seed = std::exchange(previous, frame.checksum);
    if (salt && checksum_at(bytes, 8) != *salt) continue;
    const WalChecksum start = add_to_checksum(seed, bytes.substr(0, 8), big_endian);
    frame.intact =
        frame.page != 0 &&
        frame.checksum == add_to_checksum(start, bytes.substr(kFrameHeaderBytes), big_endian);
    if (!salt && frame.intact) salt = checksum_at(bytes, 8);
    if (header_intact && frame.intact && out.recoverable == i) ++out.recoverable;
    out.frames.push_back(frame);
  }
  return out;
}

std::string read_wal_page(int fd, const WalFrame& frame) {
  return read_exactly(fd, kWalHeaderBytes + frame.index * kWalFrameBytes + kFrameHeaderBytes,
                      kPageBytes);
}

std::string read_database_page(int fd, PageNumber page) {
  return page == 0 ? "" : read_exactly(fd, std::uint64_t{page - 1} * kPageBytes, kPageBytes);
}

std::int64_t RawCell::integer(std::size_t column) const {
  if (column >= columns) return 0;
  const std::uint64_t type = layout[column].type;
  const std::string_view data = column_data(*this, layout[column]);
  if (type > 6 || data.empty()) return type == 9 ? 1 : 0;
  std::uint64_t value = static_cast<unsigned char>(data[0]) < 0x80U ? 0 : UINT64_MAX;
  for (const char byte : data) value = value << 8U | static_cast<unsigned char>(byte);
  return static_cast<std::int64_t>(value);
}

std::string_view RawCell::bytes(std::size_t column) const {
  if (column >= columns || layout[column].type < 12) return {};
  return column_data(*this, layout[column]);
}

std::vector<std::optional<RawCell>> read_cells(std::string_view page, const PageReader& overflow) {
  constexpr std::size_t kLeafHeaderBytes = 8;
  std::vector<std::optional<RawCell>> cells;
  if (page.size() != kPageBytes || page[0] != kTableLeafPage) return cells;
  const std::size_t count =
      std::min<std::size_t>(big_endian_half(page, 3), (kPageBytes - kLeafHeaderBytes) / 6);
  // Damaged pointers may all lead to one large cell.
  std::uint64_t bytes = 0;
  for (std::size_t i = 0; i < count && bytes < 4 * kMaxPayloadBytes; ++i) {
    const std::size_t at = big_endian_half(page, kLeafHeaderBytes + 2 * i);
    cells.push_back(at < kLeafHeaderBytes ? std::nullopt : read_cell(page, at, overflow));
    if (cells.back()) bytes += cells.back()->payload.size();
  }
  return cells;
}

bool is_whole_leaf(std::string_view page) {
  if (page.size() != kPageBytes || page[0] != kTableLeafPage) return false;
  std::size_t bytes = big_endian_half(page, 5) + static_cast<unsigned char>(page[7]);
  for (const auto& cell : read_cells(page, nullptr)) {
    if (!cell) return false;
    bytes += cell->bytes_in_page;
  }
  for (std::size_t free = big_endian_half(page, 1), last = 0; free != 0;) {
    if (free <= std::exchange(last, free) || free + 4 > kPageBytes) return false;
    bytes += big_endian_half(page, free + 2);
    free = big_endian_half(page, free);
  }
  return bytes == kPageBytes;
}

std::vector<PageNumber> read_children(std::string_view page) {
  constexpr std::size_t kHeaderBytes = 12;
  if (page.size() != kPageBytes || page[0] != kTableInteriorPage) return {};
  const std::size_t count = std::min(big_endian_half(page, 3), (kPageBytes - kHeaderBytes) / 2);
  std::vector<PageNumber> children{big_endian_word(page, 8)};
  for (std::size_t i = 0; i < count; ++i) {
    const std::size_t cell = std::min(big_endian_half(page, kHeaderBytes + 2 * i), kPageBytes);
    children.push_back(big_endian_word(page, cell));
  }
  return children;
}

}  // namespace skiff::store
