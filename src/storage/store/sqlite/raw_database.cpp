#include "sqlite/raw_database.hpp"

#include <fcntl.h>
#include <sys/stat.h>

#include <set>
#include <span>
#include <unordered_set>

#include "skiff/lib/base/files.hpp"
#include "sqlite/bit_flips.hpp"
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
enum class PageRole : char { root = 1, free = 2, first_overflow = 3, overflow = 4, tree = 5 };
constexpr PageNumber kRecordsRoot = 3;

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

// SQLite stores 0 as a type of its own, so zeroed bytes do not pass for it.
bool says_closed(const RawCell& cell, std::size_t open_column) {
  constexpr std::uint64_t kZeroType = 8;
  return cell.layout.at(open_column).type == kZeroType;
}

Result<UniqueFd> open_if_present(const std::string& path) {
  UniqueFd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file && errno != ENOENT) return errno_error(errno, "failed to open " + path);
  return file;
}

class DatabaseScanner {
 public:
  DatabaseScanner(int database, int wal, WalScope scope, const RowVisitors& visit)
      : database_(database), wal_(wal), contents_(scan_wal(wal)), visit_(visit), scope_(scope) {
    struct stat status {};
    if (::fstat(database, &status) == 0)
      pages_ = static_cast<PageNumber>(status.st_size / kPageSize);
    const auto is_commit = [](const WalFrame& frame) { return frame.database_pages != 0; };
    frames_ = contents_.frames;
    // Only the last transaction can have been interrupted.
    const bool omits_writes =
        scope == WalScope::before_damage &&
        std::ranges::count_if(frames_.subspan(contents_.recoverable), is_commit) > 1;
    has_wal_ = ::fstat(wal, &status) == 0 && status.st_size > 0 && !omits_writes;
    if (scope == WalScope::before_damage) frames_ = frames_.first(contents_.recoverable);
    while (!frames_.empty() && !is_commit(frames_.back()))
      frames_ = frames_.first(frames_.size() - 1);
    for (const WalFrame& frame : frames_) {
      if (frame.page != 0) newest_frames_[frame.page] = &frame;
      if (!frame.intact) continue;
      intact_frames_[frame.page] = &frame;
      if (is_commit(frame)) pages_ = frame.database_pages;
    }
  }

  RawScan run(Revision durable, const std::optional<MarkedState>& marked) {
    scan_pages();
    // A damaged frame has intact rows, and an earlier version of its page has the others.
    if (scope_ == WalScope::all) {
      for (const WalFrame& frame : contents_.frames) scan_frame(frame);
    }
    if (!digest_ && !state_ && has_whole_tree()) digest_ = digest_until(newest_);
    const bool matches = digest_ && digest_until(digest_->until).has_same_rows(*digest_);
    if (matches) newest_ = std::max(newest_, digest_until(digest_->until).until);  // may be damaged
    const auto has_all_after = [&](const RowDigest& digest, const WalFrame* since) {
      // Closing the database extends the digests to all rows.
      return durable <= std::max(newest_, digest.until) &&
             (closed_ || (has_wal_ && has_intact_rows_after(digest.until, since)));
    };
    const auto frame = intact_frames_.find(digest_page_);
    const WalFrame* digest_frame = frame == intact_frames_.end() ? nullptr : frame->second;
    std::vector<StoredState> states;
    if (state_) states.push_back({*state_, has_all_after(*state_, digest_frame)});
    if (const WalFrame* last = marked ? find_frame(marked->end) : nullptr)
      states.push_back({marked->digest, has_all_after(marked->digest, last)});
    return {.complete = matches && has_all_after(*digest_, digest_frame),
            .durable = std::max(durable, newest_),
            .verified = matches ? std::optional(digest_->until) : std::nullopt,
            .newest = newest_,
            .states = std::move(states),
            .closed = closed_,
            .has_damaged_frames = contents_.recoverable < contents_.frames.size()};
  }

 private:
  using FramesByPage = std::unordered_map<PageNumber, const WalFrame*>;
  // A row that is damaged, or a part of a page that may have had rows.
  struct Damage {
    PageNumber page = 0;
    std::optional<Revision> revision;
  };

  std::string read_page(PageNumber page, const FramesByPage& frames) const {
    const auto frame = frames.find(page);
    if (frame != frames.end()) return read_wal_page(wal_, *frame->second);
    return read_database_page(database_, page);
  }
  std::string read_page(PageNumber page) const { return read_page(page, intact_frames_); }

  RowDigest digest_until(Revision until) const {
    RowDigest found;
    for (const RowLinks& row : links_) {
      if (row.revision <= until) found.add(row);
    }
    return found;
  }

  // Without a digest, only the structure can show that no row is missing.
  bool has_whole_tree() const {
    std::size_t rows = 0;
    std::vector<PageNumber> pending{kRecordsRoot};
    for (std::set<PageNumber> seen; !pending.empty();) {
      if (!seen.insert(pending.back()).second) return false;
      const std::string page = read_page(pending.back());
      pending.pop_back();
      const std::vector<PageNumber> children = read_children(page);
      if (children.empty() && !is_whole_leaf(page)) return false;
      pending.insert(pending.end(), children.begin(), children.end());
      rows += read_cells(page, nullptr).size();
    }
    return rows == links_.size() && rows == intact_.size();
  }

  const WalFrame* find_frame(const WalEnd& end) const {
    const auto found = std::ranges::find_if(frames_, [&](const WalFrame& frame) {
      return frame.index + 1 == end.frames && frame.checksum == end.checksum;
    });
    return found == frames_.end() ? nullptr : &*found;
  }

  // If a digest is that of the frame `since`, the rows that it lacks are in later frames, and no
  // damage elsewhere can have cost one of them.
  bool has_intact_rows_after(Revision until, const WalFrame* since) const {
    for (const auto& [page, revision] : damage_) {
      if (revision && (*revision <= until || intact_.contains(*revision))) continue;
      const auto frame = intact_frames_.find(page);
      if (since == nullptr || (frame != intact_frames_.end() && frame->second > since))
        return false;
    }
    std::uint64_t next = since != nullptr ? since->index + 1 : 0;
    for (const WalFrame& frame : frames_) {
      if (frame.index < next) continue;
      if (frame.index != next++ || frame.page == 0) return false;  // nothing is known of a frame
      if (!frame.intact && may_have_lost_rows(frame)) return false;
    }
    return true;
  }

  bool may_have_lost_rows(const WalFrame& damaged) const {
    const auto intact = intact_frames_.find(damaged.page);
    if (intact != intact_frames_.end() && intact->second > &damaged) return false;
    const std::string page = read_wal_page(wal_, damaged);
    if (is_whole_leaf(page)) {
      return std::ranges::any_of(read_cells(page, nullptr), [&](const auto& cell) {
        return cell->columns != kRecordColumns || !intact_.contains(cell->rowid);
      });
    }
    // Damage to an overflow page shows in the checksum of its row.
    const PageRole role = role_of(damaged.page);
    if (damaged.page == 1 || damaged.page == pointer_map_of(damaged.page) ||
        role == PageRole::first_overflow || role == PageRole::overflow)
      return false;
    const std::vector<PageNumber> children = read_children(page);
    return children.empty() || children.front() > pages_;  // the type of a leaf may be damaged
  }

  static PageNumber pointer_map_of(PageNumber page) {
    return page - (page - 2) % kPagesPerPointerMap;
  }
  static PageRole role_in(const std::string& pointer_map, PageNumber page) {
    if (pointer_map.empty() || page <= pointer_map_of(page) || page < 2) return {};
    return PageRole{pointer_map[std::size_t{page - pointer_map_of(page) - 1} * 5]};
  }
  PageRole role_of(PageNumber page) const { return role_in(read_page(pointer_map_of(page)), page); }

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
      if (number == pointer_map_of(number)) {
        pointer_map = std::move(page);
        continue;
      }
      const PageRole role = role_in(pointer_map, number);
      if (free_list ? free_list->contains(number) : role == PageRole::free) continue;
      const bool in_tree = role == PageRole::root || role == PageRole::tree;
      if (in_tree && !page.starts_with(kTableLeafPage) && !page.starts_with(kTableInteriorPage)) {
        damage_.push_back({number, std::nullopt});
        if (!page.empty()) page[0] = kTableLeafPage;  // perhaps nothing else is wrong with it
      }
      for (const auto& cell : read_cells(page, overflow_)) {
        if (!cell || !visit_cell(*cell, number)) damage_.push_back({number, std::nullopt});
      }
    }
  }

  void scan_frame(const WalFrame& frame) {
    for (const auto& cell : read_cells(read_wal_page(wal_, frame), overflow_)) {
      if (!cell || cell->columns != kRecordColumns) continue;
      RawRecord raw = record_in_cell(*cell);
      if (frame.intact ? checksum_of(raw) == raw.checksum : corrector_.make_intact(raw))
        visit_intact(raw);
    }
  }

  void visit_intact(const RawRecord& raw) {
    newest_ = std::max(newest_, raw.revision);
    intact_.insert(raw.revision);
    visit_.record(raw);
  }

  bool visit_cell(const RawCell& cell, PageNumber page) {
    if (cell.columns == kRecordColumns) {
      RawRecord raw = record_in_cell(cell);
      if (corrector_.make_intact(raw)) {
        visit_intact(raw);
      } else {
        damage_.push_back({page, raw.revision});
        visit_.record(raw);
      }
      links_.push_back({raw.revision, raw.previous, raw.flags});
    } else if (cell.columns == kHistoryColumns) {
      visit_block({cell.rowid, cell.integer(2), cell.integer(3), cell.bytes(4), cell.bytes(5)});
    } else if (cell.columns == kMarkColumns && cell.rowid == 1) {
      closed_ |= says_closed(cell, 6);
    } else if (cell.columns == kDigestColumns) {
      return visit_digest(cell, page);
    } else {
      return cell.columns == kFloorsColumns && cell.rowid == 1;
    }
    return true;
  }

  bool visit_digest(const RawCell& cell, PageNumber page) {
    const RowDigest digest{cell.integer(1), cell.integer(2),
                           static_cast<std::uint64_t>(cell.integer(3))};
    if (cell.rowid == kRowDigestId) {
      digest_ = digest;
      newest_ = std::max(newest_, cell.integer(4));
    } else if (cell.rowid == kStateDigestId) {
      state_ = {digest};
      closed_ |= says_closed(cell, 4);
    } else {
      return false;
    }
    digest_page_ = page;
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
  WalScope scope_;
  std::span<const WalFrame> frames_;  // those in the scope, up to the last commit
  FramesByPage newest_frames_, intact_frames_;
  // No earlier version of an overflow page belongs to the same row.
  const PageReader overflow_ = [this](PageNumber page) { return read_page(page, newest_frames_); };
  BitFlipCorrector corrector_;
  PageNumber pages_ = 0;
  std::vector<RowLinks> links_;
  std::unordered_set<Revision> intact_;
  std::vector<Damage> damage_;
  std::optional<RowDigest> digest_;
  std::optional<StateDigest> state_;
  PageNumber digest_page_ = 0;
  Revision newest_ = 0;
  bool has_wal_ = false;
  bool closed_ = false;
};

}  // namespace

Result<RawScan> scan_database(const std::string& path, WalScope scope, const RowVisitors& visit) {
  SKIFF_TRY(const UniqueFd database, open_if_present(path));
  SKIFF_TRY(const UniqueFd wal, open_if_present(path + "-wal"));
  const std::string mark = files::read_or_empty(durable_revision_path(path));
  return DatabaseScanner(database.get(), wal.get(), scope, visit)
      .run(DurableRevisionFile::decode(mark).value_or(0), DurableRevisionFile::decode_state(mark));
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
