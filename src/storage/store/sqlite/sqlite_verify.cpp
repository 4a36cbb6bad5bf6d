// Verifies rows against their checksums, and the files against what this process has written.
#include <fcntl.h>
#include <sys/stat.h>

#include "skiff/lib/base/descriptor_io.hpp"
#include "sqlite/sqlite_file.hpp"

namespace skiff::store {
namespace {

// The layouts are in https://www.sqlite.org/fileformat.html, sections 1.3 and 4.
constexpr std::string_view kFixedHeader("SQLite format 3\0\x10\0\2\2\0\x40\x20\x20", 24);
constexpr std::size_t kWalHeaderBytes = 32;
constexpr std::size_t kWalFrameBytes = 24 + kPageSize;

std::uint32_t wal_word(std::string_view bytes, std::size_t at, bool big_endian = true) {
  std::uint32_t word = 0;
  for (std::size_t i = 0; i < 4; ++i)
    word = word << 8U | static_cast<unsigned char>(bytes[at + (big_endian ? i : 3 - i)]);
  return word;
}

// Whether a start would recover every frame up to `end`.
bool is_wal_intact(int fd, const std::string& path, const WalEnd& end) {
  if (end.frames == 0) return true;
  const Result<std::string> header = files::read_at(fd, 0, kWalHeaderBytes, path);
  if (!header || header->size() != kWalHeaderBytes) return false;
  const bool big_endian = (wal_word(*header, 0) & 1U) != 0;
  std::array<std::uint32_t, 2> sum{};
  const auto add = [&](std::string_view bytes) {
    for (std::size_t at = 0; at < bytes.size(); at += 8) {
      sum[0] += wal_word(bytes, at, big_endian) + sum[1];
      sum[1] += wal_word(bytes, at + 4, big_endian) + sum[0];
    }
  };
  const auto is_sum_at = [&](std::string_view bytes, std::size_t at) {
    return sum == std::array{wal_word(bytes, at), wal_word(bytes, at + 4)};
  };
  add(std::string_view(*header).substr(0, 24));
  if (!is_sum_at(*header, 24)) return false;
  for (std::uint64_t i = 0; i < end.frames; ++i) {
    const auto read =
        files::read_at(fd, kWalHeaderBytes + i * kWalFrameBytes, kWalFrameBytes, path);
    if (!read || read->size() != kWalFrameBytes) return false;
    const std::string_view frame = *read;
    add(frame.substr(0, 8));
    add(frame.substr(24));
    const bool same_salt = frame.substr(8, 8) == std::string_view(*header).substr(16, 8);
    if (!same_salt || !is_sum_at(frame, 16)) return false;
  }
  return sum == end.checksum;
}

}  // namespace

Result<void> SqliteFile::open_descriptor() {
  descriptor_.reset(::open(path().c_str(), O_RDONLY | O_CLOEXEC));
  if (!descriptor_) return errno_error(errno, "failed to open " + path());
  return {};
}

Result<void> SqliteFile::verify_files() {
  struct stat opened {};
  struct stat named {};
  if (::fstat(descriptor_.get(), &opened) != 0)
    return errno_error(errno, "failed to read " + path());
  if (::stat(path().c_str(), &named) != 0 || named.st_ino != opened.st_ino)
    return damaged("it was removed or replaced");
  drop_page_cache(descriptor_.get());
  const auto header = files::read_at(descriptor_.get(), 0, kFixedHeader.size(), path());
  if (!header || *header != kFixedHeader) return damaged("its header is wrong");
  const std::string wal = path() + "-wal";
  const UniqueFd file(::open(wal.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file && errno == ENOENT) return damaged("its write-ahead log is missing");
  if (!file) return errno_error(errno, "failed to open " + wal);
  drop_page_cache(file.get());
  if (is_wal_intact(file.get(), wal, vfs_->wal_end())) return {};
  return damaged("its write-ahead log does not match its checksums");
}

Result<void> SqliteFile::scan_rows(Revision after, const RowVisitor& visit) {
  Statement rows;
  int code = rows.prepare(
      db_, "SELECT " SKIFF_RECORD_COLUMNS " FROM records WHERE revision>?1 ORDER BY revision");
  if (code != SQLITE_OK) return error(code, "read");
  rows.bind(1, after);
  while ((code = rows.step()) == SQLITE_ROW) {
    const RawRecord raw = raw_record(rows);
    if (raw.revision <= std::exchange(after, raw.revision))
      return damaged("its records are out of order");
    SKIFF_CHECK(visit(raw, {raw.revision, raw.previous, rows.integer(3)}));
  }
  return code == SQLITE_DONE ? Result<void>() : error(code, "read");
}

Result<RowDigest> SqliteFile::verify_rows(Revision after) {
  RowDigest found;
  SKIFF_CHECK(scan_rows(after, [&](const RawRecord& raw, const RowLinks& links) -> Result<void> {
    found.add(links);
    if (checksum_of(raw) != raw.checksum) return checksum_error(raw);
    return {};
  }));
  return found;
}

Result<void> SqliteFile::verify_uncovered_rows() {
  SKIFF_CHECK(verify_rows(digest_.stored.until));
  return {};
}

}  // namespace skiff::store
