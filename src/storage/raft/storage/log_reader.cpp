#include "storage/log_reader.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>

#include "skiff/lib/base/descriptor_io.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/storage/store/wire.hpp"

namespace skiff::raft {
namespace {

// A block that the disk cannot read counts as zeros.
Result<std::string> read_log_file(const std::string& path) {
  constexpr std::size_t kBlockBytes = 4096;
  const UniqueFd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  struct stat info {};
  if (!file || ::fstat(file.get(), &info) != 0) return errno_error(errno, path);
  const auto size = static_cast<std::size_t>(info.st_size);
  if (auto whole = files::read_at(file.get(), 0, size, path)) return whole;
  std::string out;
  for (std::size_t at = 0; at < size; at += kBlockBytes) {
    if (const auto block = files::read_at(file.get(), at, kBlockBytes, path)) out += *block;
    out.resize(std::min(size, at + kBlockBytes), '\0');
  }
  return out;
}

// Makes `snapshot` the start of `log` unless that has a later one, and drops entries that do not
// continue from it.
void start_at_snapshot(Entries::Loaded& log, const SnapshotMetadata& snapshot) {
  if (snapshot.index > log.snapshot.index) log.snapshot = snapshot;
  const Index index = log.snapshot.index;
  const bool contains = index >= log.first && index - log.first < log.entries.size() &&
                        log.entries[index - log.first].term == log.snapshot.term;
  const bool follows = !log.entries.empty() && log.first == index + 1 &&
                       log.entries.front().term >= log.snapshot.term;
  if (contains || follows) return;
  log.entries.clear();
  log.first = index + 1;
}

// Returns the payload of the record with which `bytes` begin, if all that is wrong with it is one
// flipped bit. The work grows with the square of the size.
std::optional<std::string> correct_flipped_bit(std::string_view bytes, std::uint64_t seq) {
  constexpr std::size_t kMaxBytes = 20U << 10U;
  std::string record(bytes.substr(0, kRecordHeaderBytes + kMaxBytes));
  if (record.size() < kRecordHeaderBytes) return std::nullopt;
  const std::uint64_t size = store::get_fixed(record.data(), 8);
  const std::size_t payload = size <= kMaxBytes ? static_cast<std::size_t>(size) : 0;
  for (std::size_t bit = 0; bit < 8 * std::min(record.size(), kRecordHeaderBytes + payload);
       ++bit) {
    const auto flip = [&] {
      record[bit / 8] = static_cast<char>(record[bit / 8] ^ (1 << bit % 8));
    };
    flip();
    if (const auto found = decode_record(record, seq)) return std::string(*found);
    flip();
  }
  return std::nullopt;
}

class LogReader {
 public:
  explicit LogReader(const EntriesOptions& options) : options_(options) {}

  Result<StoredLog> read() {
    SKIFF_CHECK(read_mark());
    SKIFF_TRY(std::vector<File> files, find_files());
    for (std::size_t i = 0; i < files.size(); ++i) {
      const bool newest = i + 1 == files.size();
      const bool adjacent = !newest && files[i + 1].seq == files[i].seq + 1;
      if (i > 0 && files[i - 1].seq + 1 != files[i].seq) {
        note_damage(path(files[i].seq - 1) + " is missing");
        interrupted_ = true;
      }
      SKIFF_CHECK(read_segment(files[i], adjacent ? files[i + 1].previous_end : std::nullopt));
      if (!newest && interrupted_) note_damage(where_it_ends());
    }
    examine_end();
    assemble();
    out_.was_left_open = mark_ && !mark_->closed;
    if (!damage_.empty() && mark_ && !files.empty())
      SKIFF_CHECK(read_last_entries(files.back().seq));
    return std::move(out_);
  }

 private:
  struct File {
    std::uint64_t seq = 0;
    std::optional<std::uint64_t> previous_end;  // empty: the header is damaged
  };

  std::string path(std::uint64_t seq) const { return options_.directory + "/" + segment_name(seq); }
  std::string mark_path() const { return fmt::format("{}/{}", options_.directory, kMarkName); }
  std::string where_it_ends() const {
    return fmt::format("{} is damaged at byte {}", path(end_.seq), end_.offset);
  }
  void note_damage(std::string what) {
    if (damage_.empty()) damage_ = std::move(what);
  }

  Result<void> read_mark() {
    const Result<std::string> file = read_log_file(mark_path());
    if (!file && file.error().code == Code::not_found) return {};
    if (!file) return file.error();
    mark_ = decode_mark(*file);
    has_mark_file_ = true;
    if (mark_) out_.highest_seq = mark_->end.seq;
    return {};
  }

  // Returns the segments that make up the log.
  Result<std::vector<File>> find_files() {
    SKIFF_TRY(const auto all, list_segments(options_.directory));
    std::vector<File> files;
    for (const std::uint64_t seq : all) {
      out_.highest_seq = std::max(out_.highest_seq, seq);
      SKIFF_TRY(const std::string bytes, read_log_file(path(seq)));
      SKIFF_CHECK(check_segment_format(bytes, path(seq)));
      // After a crash, a new segment may lack its first record, or have a recycled file's contents.
      const bool marked = mark_ && mark_->end.seq >= seq;
      if (seq == all.back() && !marked && !has_record(bytes, seq)) {
        out_.unused.push_back(seq);
        break;
      }
      const File file{seq, decode_segment_header(bytes, seq)};
      if (file.previous_end == 0U) {  // a crash has interrupted the removal of older files
        for (const File& older : std::exchange(files, {})) out_.unused.push_back(older.seq);
      }
      files.push_back(file);
    }
    return files;
  }

  static bool has_record(std::string_view bytes, std::uint64_t seq) {
    for (std::size_t at = kSegmentHeaderBytes; at < bytes.size(); at += 8) {
      if (decode_record(bytes.substr(at), seq)) return true;
    }
    return false;
  }

  // Each segment repeats all but the entries, so reading can resume at its start. It never resumes
  // within one, where an object's value could pass for a record.
  Result<void> read_segment(const File& file, std::optional<std::uint64_t> expected_end) {
    SKIFF_TRY(const std::string contents, read_log_file(path(file.seq)));
    const std::string_view bytes = contents;
    if (!file.previous_end) note_damage("the header of " + path(file.seq) + " is damaged");
    if (runs_.empty() || interrupted_) runs_.emplace_back();
    Segment segment{file.seq, 0, kSegmentHeaderBytes};
    const auto rest = [&] { return bytes.substr(std::min(segment.end, bytes.size())); };
    while (!expected_end || segment.end < *expected_end) {
      const auto payload = decode_record(rest(), file.seq);
      if (!payload) break;
      SKIFF_TRY(auto batch, decode_batch(*payload));
      const Index last = batch.entries.empty() ? 0 : batch.first + batch.entries.size() - 1;
      if (!apply_batch(runs_.back(), std::move(batch))) break;
      segment.last_index = std::max(segment.last_index, last);
      segment.end += record_bytes(payload->size());
    }
    out_.segments.push_back(segment);
    end_ = {file.seq, segment.end};
    trailer_ = decode_trailer(rest(), file.seq);
    interrupted_ = expected_end ? segment.end != *expected_end : !trailer_;
    has_partial_record_ = begins_record(rest(), file.seq);
    later_record_.reset();
    later_trailer_.reset();
    for (std::size_t at = 0; interrupted_ && at < rest().size(); at += 8) {
      if (decode_record(rest().substr(at), file.seq)) later_record_ = {file.seq, segment.end + at};
      if (const auto found = decode_trailer(rest().substr(at), file.seq))
        later_trailer_ = std::max(later_trailer_.value_or(Position()), found->last);
    }
    return {};
  }

  Result<void> read_last_entries(std::uint64_t seq) {
    SKIFF_TRY(const std::string contents, read_log_file(path(seq)));
    std::vector<Entry> run;
    int corrections = 4;  // that may be tried
    bool is_at_record = true;
    for (std::size_t at = kSegmentHeaderBytes; at < contents.size();) {
      const std::string_view rest = std::string_view(contents).substr(at);
      if (decode_trailer(rest, seq) && LogOffset{seq, at} >= mark_->end) out_.last_entries = run;
      std::optional<std::string> payload(decode_record(rest, seq));
      if (!payload && is_at_record && !decode_trailer(rest, seq) && corrections-- > 0)
        payload = correct_flipped_bit(rest, seq);
      is_at_record = payload.has_value();
      if (!payload) {
        run.clear();
        at += 8;
        continue;
      }
      auto batch = decode_batch(*payload);
      if (!batch) return {};
      std::ranges::move(batch->entries, std::back_inserter(run));
      at += record_bytes(payload->size());
    }
    return {};
  }

  // Tells a complete log from a torn write, which may also be damage, and from certain damage.
  void examine_end() {
    // Release 0.1.0 has continued the log. It writes neither the mark nor trailers.
    const std::optional<LogOffset> unread =
        !later_record_ && has_partial_record_ ? end_ : later_record_;
    if (mark_ && mark_->closed && (end_ > mark_->end || unread >= mark_->end)) {
      mark_.reset();
      has_mark_file_ = false;
    }
    const bool behind_mark = mark_ && end_ < mark_->end;
    if (behind_mark && end_.seq < mark_->end.seq) {
      note_damage(path(mark_->end.seq) + " is missing");
    } else if (behind_mark || later_record_) {
      note_damage(where_it_ends());
    } else if (runs_.empty() && (options_.existed || has_mark_file_) && !mark_) {
      note_damage("the Raft log in " + options_.directory + " is missing");
    }
    const bool closed_here = mark_ && mark_->closed && end_ == mark_->end;
    if (behind_mark) trailer_.reset();
    if (closed_here && !trailer_) note_damage(where_it_ends());
    out_.torn = !runs_.empty() && !trailer_ && (has_mark_file_ || has_partial_record_);
  }

  // The newest term and vote of all copies.
  HardState newest_state() const {
    HardState state = mark_ ? mark_->state : HardState();
    for (const Entries::Loaded& run : runs_) {
      const auto age = [](const HardState& s) {
        return std::tuple(s.term, s.vote != 0, s.cluster != 0);
      };
      if (age(run.state) > age(state)) state = run.state;
    }
    state.doubt = trailer_ ? trailer_->doubt : mark_ ? mark_->state.doubt : std::nullopt;
    return state;
  }

  // Where the log ended, if that is known.
  std::optional<Position> known_end() const {
    if (trailer_) return trailer_->last;
    if (mark_ && mark_->closed) return mark_->last;
    if (later_trailer_ && (!mark_ || mark_->end.seq == end_.seq))
      return std::max(*later_trailer_, mark_ ? mark_->last : Position());
    return std::nullopt;
  }

  // Returns the most advanced log that one run of records and the newest snapshot make up.
  Entries::Loaded best_run() {
    SnapshotMetadata snapshot = mark_ ? mark_->snapshot : SnapshotMetadata();
    for (const Entries::Loaded& run : runs_) {
      if (run.snapshot.index > snapshot.index) snapshot = run.snapshot;
    }
    if (runs_.empty()) runs_.emplace_back();
    Entries::Loaded* best = nullptr;
    for (Entries::Loaded& run : runs_) {
      if (!run.entries.empty() && run.first > snapshot.index + 1)
        note_damage(path(out_.segments.front().seq - 1) + " is missing");
      start_at_snapshot(run, snapshot);
      if (best == nullptr || last_position(run) >= last_position(*best)) best = &run;
    }
    if (trailer_ && last_position(runs_.back()) == trailer_->last) best = &runs_.back();
    return std::move(*best);
  }

  void assemble() {
    HardState state = newest_state();
    Entries::Loaded& loaded = out_.loaded = best_run();
    const Position last = last_position(loaded);
    const std::optional<Position> end = known_end();
    if (trailer_ && last != trailer_->last)
      note_damage(path(out_.segments.front().seq - 1) + " is missing");
    const bool complete = end == last && (trailer_ || (mark_ && mark_->closed));
    // The mark gets the cluster's ID before the server sends its first message.
    const bool has_sent = !mark_ || mark_->state.cluster != 0;
    loaded.committed = std::min(loaded.committed, last.index);
    if (!complete && has_sent && (out_.torn || !damage_.empty())) {
      state.doubt = merge(state.doubt, doubt_about(loaded, state.term, end));
      log::warn("raft",
                damage_.empty() ? "dropped an incomplete write at the end of the Raft log"
                                : "dropped the end of a damaged Raft log",
                {{"file", path(end_.seq)}, {"offset", end_.offset}, {"last_index", last.index}});
    }
    if (!mark_ && (has_mark_file_ || trailer_)) note_damage(mark_path() + " is damaged or missing");
    loaded.state = std::move(state);
    loaded.damage = damage_;
  }

  Doubt doubt_about(const Entries::Loaded& loaded, Term term, std::optional<Position> end) const {
    if (!mark_ && !damage_.empty()) return Doubt::total();
    Doubt doubt;
    // Without a trailer, any number of writes may be missing.
    doubt.term = mark_ || !has_mark_file_ ? term : kUnknown;
    doubt.bound = doubt.term == kUnknown ? Position{kUnknown, kUnknown}
                                         : end.value_or(Position{term, kUnknown});
    if (!damage_.empty())
      doubt.stored = trailer_ || later_record_ ? end.value_or(mark_->last) : mark_->last;
    doubt.servers = mark_ && !damage_.empty() ? mark_->servers : newest_servers(loaded);
    return doubt;
  }

  static Doubt merge(const std::optional<Doubt>& earlier, Doubt doubt) {
    if (!earlier) return doubt;
    doubt.term = std::max(doubt.term, earlier->term);
    doubt.bound = std::max(doubt.bound, earlier->bound);
    doubt.stored = std::max(doubt.stored, earlier->stored);
    doubt.servers = earlier->servers;
    return doubt;
  }

  const EntriesOptions& options_;
  StoredLog out_;
  std::optional<Mark> mark_;
  bool has_mark_file_ = false;
  std::string damage_;                 // the first that is certain
  std::vector<Entries::Loaded> runs_;  // the results of consecutive intact records

  // About the segment that was read last.
  LogOffset end_;                          // of its intact records
  bool interrupted_ = false;               // more may have followed them
  std::optional<Trailer> trailer_;         // at `end_`
  bool has_partial_record_ = false;        // at `end_`
  std::optional<LogOffset> later_record_;  // the last intact one, so what precedes it was durable
  std::optional<Position> later_trailer_;  // after `end_`
};

}  // namespace

Result<std::vector<std::uint64_t>> list_segments(const std::string& directory) {
  const std::unique_ptr<DIR, int (*)(DIR*)> listing(::opendir(directory.c_str()), ::closedir);
  if (!listing) return errno_error(errno, directory);
  std::vector<std::uint64_t> out;
  while (const dirent* entry = ::readdir(listing.get())) {
    const std::string_view name = entry->d_name;
    if (!name.starts_with(kSegmentPrefix)) continue;
    const std::uint64_t seq = std::strtoull(entry->d_name + kSegmentPrefix.size(), nullptr, 16);
    if (seq != 0 && name == segment_name(seq)) out.push_back(seq);
  }
  std::ranges::sort(out);
  return out;
}

Result<StoredLog> read_stored_log(const EntriesOptions& options) {
  return LogReader(options).read();
}

}  // namespace skiff::raft
