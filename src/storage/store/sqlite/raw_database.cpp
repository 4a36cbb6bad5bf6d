#include "sqlite/raw_database.hpp"

#include <fcntl.h>
#include <sys/stat.h>

#include <set>

#include "skiff/lib/base/files.hpp"
#include "sqlite/raw_pages.hpp"
#include "sqlite/sqlite_file.hpp"

namespace skiff::store {
namespace {

// The number of its columns tells the table of a row.
constexpr std::size_t kRecordColumns = 10;
constexpr std::size_t kMarkColumns = 7;
constexpr std::size_t kHistoryColumns = 6;
constexpr std::size_t kDigestColumns = 5;
constexpr std::size_t kFloorsColumns = 3;

// A pointer map page has five bytes for each of the pages that follow it. The first is the role.
constexpr PageNumber kPagesPerPointerMap = kPageSize / 5 + 1;
enum class PageRole : char { root = 1, free = 2, tree = 5 };

RawRecord record_in_cell(const RawCell& cell) {
  return {.revision = cell.rowid,
          .previous = cell.integer(1),
          .created = cell.integer(2),
          .flags = static_cast<unsigned>(cell.integer(3)),
          .checksum = static_cast<std::uint64_t>(cell.integer(4)),
          .key = cell.bytes(5),
          .attributes = cell.bytes(6),
          .value = cell.bytes(7),
          .time = cell.integer(8),
          .author = cell.bytes(9)};
}

Result<UniqueFd> open_if_present(const std::string& path) {
  UniqueFd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file && errno != ENOENT) return errno_error(errno, "failed to open " + path);
  return file;
}

class DatabaseScanner {
 public:
  DatabaseScanner(int database, int wal, const RowVisitors& visit)
      : database_(database), wal_(wal), contents_(scan_wal(wal)), visit_(visit) {
    struct stat status {};
    if (::fstat(database, &status) == 0)
      pages_ = static_cast<PageNumber>(status.st_size / kPageSize);
    has_wal_ = ::fstat(wal, &status) == 0 && status.st_size > 0;
    std::vector<const WalFrame*> transaction;
    for (const WalFrame& frame : contents_.frames) {
      if (!frame.intact) continue;
      transaction.push_back(&frame);
      if (frame.database_pages == 0) continue;
      pages_ = frame.database_pages;
      for (const WalFrame* one : std::exchange(transaction, {})) newest_frames_[one->page] = one;
    }
  }

  RawScan run(Revision durable) {
    scan_pages();
    const bool wal_damaged = contents_.recoverable < contents_.frames.size();
    // A damaged frame has intact rows, and an earlier version of its page has the others.
    if (wal_damaged) std::ranges::for_each(contents_.frames, [this](auto& f) { scan_frame(f); });
    RowDigest found;
    for (const RowLinks& row : links_) {
      if (digest_ && row.revision <= digest_->until) found.add(row);
    }
    const bool matches = digest_ && found.rows == digest_->rows && found.hash == digest_->hash;
    if (matches) newest_ = std::max(newest_, found.until);  // that row may be damaged
    // Closing the database extends the digest to all rows.
    const bool newest_rows_found = closed_ || (has_wal_ && !wal_damaged && !has_unreadable_parts_);
    // Any column of a damaged row may be wrong, unless the digest covers the row.
    const bool complete =
        matches && newest_rows_found && durable <= newest_ && newest_damaged_ <= digest_->until;
    return {complete, std::max(durable, newest_),
            matches ? std::optional(digest_->until) : std::nullopt, newest_};
  }

 private:
  std::string read_page(PageNumber page) const {
    const auto frame = newest_frames_.find(page);
    if (frame != newest_frames_.end()) return read_wal_page(wal_, *frame->second);
    return read_database_page(database_, page);
  }

  // Empty if the list is damaged.
  std::optional<std::set<PageNumber>> read_free_list() const {
    const std::string header = read_page(1);
    if (!header.starts_with("SQLite format 3")) return std::nullopt;
    std::set<PageNumber> free;
    for (PageNumber next = big_endian_word(header, 32); next != 0;) {
      const std::string trunk = read_page(next);
      if (trunk.empty() || !free.insert(next).second) return std::nullopt;
      const std::size_t leaves = big_endian_word(trunk, 4);
      if (leaves > trunk.size() / 4 - 2) return std::nullopt;
      for (std::size_t i = 0; i < leaves; ++i) free.insert(big_endian_word(trunk, 8 + 4 * i));
      next = big_endian_word(trunk, 0);
    }
    if (free.size() != big_endian_word(header, 36)) return std::nullopt;
    return free;
  }

  // Free pages still have rows that were deleted.
  void scan_pages() {
    const auto free_list = read_free_list();
    std::string pointer_map;
    for (PageNumber number = 2; number <= pages_; ++number) {
      std::string page = read_page(number);
      const std::size_t slot = (number - 2) % kPagesPerPointerMap;
      if (slot == 0) {
        pointer_map = std::move(page);
        continue;
      }
      const auto role = PageRole{pointer_map.empty() ? '\0' : pointer_map[(slot - 1) * 5]};
      if (free_list ? free_list->contains(number) : role == PageRole::free) continue;
      const bool in_tree = role == PageRole::root || role == PageRole::tree;
      if (in_tree && !page.starts_with(kTableLeafPage) && !page.starts_with(kTableInteriorPage)) {
        has_unreadable_parts_ = true;
        if (!page.empty()) page[0] = kTableLeafPage;  // perhaps nothing else is wrong with it
      }
      for (const auto& cell : read_cells(page, overflow_)) {
        if (!cell || !visit_cell(*cell)) has_unreadable_parts_ = true;
      }
    }
  }

  void scan_frame(const WalFrame& frame) {
    for (const auto& cell : read_cells(read_wal_page(wal_, frame), overflow_)) {
      if (!cell || cell->columns != kRecordColumns) continue;
      const RawRecord raw = record_in_cell(*cell);
      if (checksum_of(raw) != raw.checksum) continue;
      newest_ = std::max(newest_, raw.revision);
      visit_.record(raw);
    }
  }

  bool visit_cell(const RawCell& cell) {
    if (cell.columns == kRecordColumns) {
      const RawRecord raw = record_in_cell(cell);
      links_.push_back({raw.revision, raw.previous, cell.integer(3)});
      Revision& newest = checksum_of(raw) == raw.checksum ? newest_ : newest_damaged_;
      newest = std::max(newest, raw.revision);
      visit_.record(raw);
    } else if (cell.columns == kHistoryColumns) {
      visit_block({cell.rowid, cell.integer(2), cell.integer(3), cell.bytes(4), cell.bytes(5)});
    } else if (cell.columns == kMarkColumns && cell.rowid == 1) {
      closed_ = cell.integer(6) == 0;
    } else if (cell.columns == kDigestColumns && cell.rowid == 1) {
      digest_ = {cell.integer(1), cell.integer(2), static_cast<std::uint64_t>(cell.integer(3))};
      newest_ = std::max(newest_, cell.integer(4));
    } else {
      return cell.columns == kFloorsColumns && cell.rowid == 1;
    }
    return true;
  }

  void visit_block(const StoredBlock& block) const {
    if (!block.has_intact_directory()) return;
    for (BlockDirectory entries(block.directory); entries.next();) {
      RawRecord raw;
      if (!read_block_row(block.rows, entries.entry(), raw)) raw = {};
      visit_.superseded(raw, entries.entry());
    }
  }

  int database_, wal_;
  WalContents contents_;
  const RowVisitors& visit_;
  const PageReader overflow_ = [this](PageNumber page) { return read_page(page); };
  std::unordered_map<PageNumber, const WalFrame*> newest_frames_;  // committed ones
  PageNumber pages_ = 0;
  std::vector<RowLinks> links_;
  std::optional<RowDigest> digest_;
  Revision newest_ = 0;
  Revision newest_damaged_ = 0;
  bool has_wal_ = false;
  bool closed_ = false;
  bool has_unreadable_parts_ = false;
};

}  // namespace

Result<RawScan> scan_database(const std::string& path, const RowVisitors& visit) {
  SKIFF_TRY(const UniqueFd database, open_if_present(path));
  SKIFF_TRY(const UniqueFd wal, open_if_present(path + "-wal"));
  const auto durable =
      DurableRevisionFile::decode(files::read_or_empty(durable_revision_path(path)));
  return DatabaseScanner(database.get(), wal.get(), visit).run(durable.value_or(0));
}

DiscardedWrites find_discarded_writes(const std::string& path, Revision recovered) {
  const UniqueFd wal(::open((path + "-wal").c_str(), O_RDONLY | O_CLOEXEC));
  const WalContents contents = scan_wal(wal.get());
  DiscardedWrites out{0, recovered};
  Revision newest = recovered;
  for (const WalFrame& frame : std::span(contents.frames).subspan(contents.recoverable)) {
    if (!frame.intact) continue;
    for (const auto& cell : read_cells(read_wal_page(wal.get(), frame), nullptr)) {
      if (cell && cell->columns == kRecordColumns) newest = std::max(newest, cell->rowid);
    }
    if (frame.database_pages != 0 && newest > out.newest) out = {out.transactions + 1, newest};
  }
  return out;
}

}  // namespace skiff::store
