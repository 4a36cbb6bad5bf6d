#include "storage/segments.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/descriptor_io.hpp"

namespace skiff::raft {
namespace {

constexpr std::size_t kCheckStepBytes = 256U << 10U;
constexpr std::size_t kMaxTrailerBytes = 8U << 10U;  // a doubt includes a configuration

Error disk_error(int number, const std::string& what) {
  Error error = errno_error(number, what);
  error.code = Code::unavailable;
  if (number == ENOSPC || number == EDQUOT) {
    error.message = what + ": the disk is full; writes resume when space is available";
  }
  return error;
}

Result<void> remove_file(const std::string& path) {
  if (::unlink(path.c_str()) != 0 && errno != ENOENT) return disk_error(errno, path);
  return {};
}

// Reads from the disk rather than the page cache, unless a page is dirty. Less after an error.
std::string read_uncached(int fd, std::uint64_t at, std::size_t count) {
  ::posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
  Result<std::string> bytes = files::read_at(fd, at, count, "");
  return bytes ? std::move(*bytes) : "";
}

bool is_file_at(int fd, const std::string& path) {
  struct stat opened {};
  struct stat named {};
  return ::fstat(fd, &opened) == 0 && ::stat(path.c_str(), &named) == 0 &&
         opened.st_ino == named.st_ino;
}

// What `mark` becomes through `batch`, but for its end. Entries only ever replace entries, so the
// log ends with the last one that was written.
Mark after_batch(Mark mark, const Entries::Batch& batch) {
  if (batch.state) mark.state = *batch.state;
  if (batch.snapshot) mark.snapshot = *batch.snapshot;
  if (batch.restart) {
    mark.last = {mark.snapshot.term, mark.snapshot.index};
    mark.servers = mark.snapshot.servers;
  }
  for (const Entry& entry : batch.entries) {
    if (entry.kind == Entry::Kind::servers) mark.servers = *entry.data;
  }
  if (!batch.entries.empty())
    mark.last = {batch.entries.back().term, batch.first + batch.entries.size() - 1};
  return mark;
}

}  // namespace

Result<std::unique_ptr<Segments>> Segments::open(EntriesOptions options, Meter meter) {
  std::unique_ptr<Segments> out(new Segments(std::move(options), std::move(meter)));
  SKIFF_CHECK(out->lock());
  return out;
}

Result<void> Segments::lock() {
  const std::string name = options_.directory + "/lock";
  if (lock_ && is_file_at(lock_.get(), name)) return {};
  SKIFF_CHECK(files::make_private_directory(options_.directory));
  lock_.reset(::open(name.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  if (!lock_) return errno_error(errno, name);
  if (::flock(lock_.get(), LOCK_EX | LOCK_NB) == 0) return {};
  if (errno != EWOULDBLOCK) return errno_error(errno, name + " cannot be locked");
  return Error{Code::conflict, options_.directory + " is in use by another skiff"};
}

std::string Segments::path(std::uint64_t seq) const {
  return options_.directory + "/" + segment_name(seq);
}

std::string Segments::mark_path() const {
  return fmt::format("{}/{}", options_.directory, kMarkName);
}

Result<Entries::Loaded> Segments::load() {
  SKIFF_TRY(StoredLog stored, read_stored_log(options_));
  highest_seq_ = stored.highest_seq;
  needs_rewrite_ = !stored.loaded.damage.empty();
  if (needs_rewrite_) return std::move(stored.loaded);
  segments_ = std::move(stored.segments);
  unused_ = std::move(stored.unused);
  torn_ = stored.torn;
  // What was loaded counts as stored, but the previous process may not have synced it.
  SKIFF_CHECK(sync_directory());
  if (!segments_.empty()) {
    SKIFF_CHECK(open_newest());
    if (::fsync(file_.get()) != 0) return errno_error(errno, path(segments_.back().seq));
  }
  adopt(stored.loaded);
  return std::move(stored.loaded);
}

Result<void> Segments::open_newest() {
  const std::string name = path(segments_.back().seq);
  file_.reset(::open(name.c_str(), O_RDWR | O_CLOEXEC));
  struct stat info {};
  if (!file_ || ::fstat(file_.get(), &info) != 0) return disk_error(errno, name);
  capacity_ = static_cast<std::size_t>(info.st_size);
  return {};
}

void Segments::adopt(const Entries::Loaded& content) {
  mark_ = {
      {}, false, last_position(content), content.state, content.snapshot, newest_servers(content)};
  if (!segments_.empty()) mark_.end = {segments_.back().seq, segments_.back().end};
  committed_ = content.committed;
  retain_from_ = content.first;
}

// The mark comes first: it must no longer say that the log is closed, and must have the doubt
// before its evidence is erased.
Result<void> Segments::prepare_first_write() {
  if (needs_rewrite_) return unavailable("the Raft log is damaged, and has not been rewritten");
  SKIFF_CHECK(open_mark());
  for (const std::uint64_t seq : unused_) SKIFF_CHECK(remove_file(path(seq)));
  if (!unused_.empty()) SKIFF_CHECK(sync_directory());
  unused_.clear();
  if (torn_ && !sync_failed_) {  // a later load() must not find its trailer
    const std::size_t end = segments_.back().end;
    SKIFF_CHECK(write_and_sync(std::string(capacity_ - std::min(end, capacity_), '\0'), end));
  }
  torn_ = false;
  return {};
}

Result<void> Segments::write(const Entries::Batch& batch) {
  if (!mark_file_ || torn_ || !unused_.empty()) SKIFF_CHECK(prepare_first_write());
  const std::string payload = encode_batch(batch);
  Mark next = after_batch(mark_, batch);
  const Trailer trailer{next.last, next.state.doubt};
  const std::size_t size = record_bytes(payload.size());
  const std::size_t needed = size + encode_trailer(0, trailer).size();
  const bool full = segments_.empty() || segments_.back().end + needed > capacity_;
  ends_with_trailer_ = false;
  if (full || sync_failed_) SKIFF_CHECK(begin_segment(needed));
  Segment& segment = segments_.back();
  std::string bytes = encode_record(segment.seq, payload);
  bytes += encode_trailer(segment.seq, trailer);
  SKIFF_CHECK(write_and_sync(bytes, segment.end));
  segment.end += size;
  ends_with_trailer_ = true;
  next.end = {segment.seq, segment.end};
  const bool sync = batch.state || batch.snapshot || next.end.seq != mark_.end.seq ||
                    next.servers != mark_.servers;
  mark_ = std::move(next);
  record_written(batch);
  SKIFF_CHECK(update_mark(sync));
  drop_old();
  return {};
}

Result<void> Segments::close() {
  if (!ends_with_trailer_) return {};
  ends_with_trailer_ = false;
  mark_.closed = true;
  Result<void> outcome = update_mark(true);
  mark_.closed = false;
  mark_file_.reset();
  return outcome;
}

Result<void> Segments::write_at(int fd, std::string_view bytes, std::size_t at,
                                const std::string& name) {
  for (std::size_t done = 0; done < bytes.size();) {
    const ssize_t n =
        ::pwrite(fd, bytes.data() + done, bytes.size() - done, static_cast<off_t>(at + done));
    if (n < 0 && errno == EINTR) continue;
    if (n <= 0) return disk_error(n < 0 ? errno : EIO, name);
    done += static_cast<std::size_t>(n);
  }
  meter_.wrote(bytes.size());
  return {};
}

Result<void> Segments::write_and_sync(std::string_view bytes, std::size_t at) {
  const std::string name = path(segments_.back().seq);
  SKIFF_CHECK(write_at(file_.get(), bytes, at, name));
  if (::fdatasync(file_.get()) != 0) {
    // The kernel may have dropped the failed pages, so never write to this file again.
    sync_failed_ = true;
    return disk_error(errno, name);
  }
  meter_.synced();
  return {};
}

Result<void> Segments::create_mark() {
  files::AtomicFile file(mark_path());
  SKIFF_CHECK(file.open());
  SKIFF_CHECK(write_at(file.fd(), encode_mark(mark_), 0, mark_path()));
  SKIFF_CHECK(file.sync());
  return file.commit();
}

// An existing file is overwritten, which needs no space.
Result<void> Segments::open_mark() {
  const std::string name = mark_path();
  if (::access(name.c_str(), F_OK) != 0) SKIFF_CHECK(create_mark());
  mark_file_.reset(::open(name.c_str(), O_RDWR | O_CLOEXEC));
  if (!mark_file_) return disk_error(errno, name);
  return update_mark(true);
}

// After a failure, the next write() begins with open_mark().
Result<void> Segments::update_mark(bool sync) {
  const std::string name = mark_path();
  Result<void> outcome = write_at(mark_file_.get(), encode_mark(mark_), 0, name);
  if (outcome && sync) {
    if (::fdatasync(mark_file_.get()) != 0) outcome = disk_error(errno, name);
    meter_.synced();
  }
  if (!outcome) mark_file_.reset();
  return outcome;
}

// Returns a file of at least `bytes` bytes, filled with zeros or old records, whose size is
// durable.
Result<int> Segments::spare_file(std::size_t bytes) {
  const std::string spare = options_.directory + "/spare";
  const int fd = ::open(spare.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
  if (fd < 0) return disk_error(errno, spare);
  struct stat info {};
  std::size_t size = ::fstat(fd, &info) == 0 ? static_cast<std::size_t>(info.st_size) : 0;
  const std::string zeros(256U << 10U, '\0');
  const bool grown = size < bytes;
  while (size < bytes) {
    const std::size_t n = std::min(zeros.size(), bytes - size);
    const ssize_t done = ::pwrite(fd, zeros.data(), n, static_cast<off_t>(size));
    if (done <= 0) {
      const int number = done < 0 ? errno : EIO;
      ::close(fd);
      ::unlink(spare.c_str());
      return disk_error(number, spare);
    }
    meter_.wrote(static_cast<std::size_t>(done));
    size += static_cast<std::size_t>(done);
  }
  if (grown && ::fsync(fd) != 0) {
    const int number = errno;
    ::close(fd);
    return disk_error(number, spare);
  }
  capacity_ = size;
  return fd;
}

// Each segment starts with the hard state and the snapshot metadata, so that older ones can be
// deleted.
Result<void> Segments::begin_segment(std::size_t min_bytes) {
  Entries::Batch first;
  first.state = mark_.state;
  first.snapshot = mark_.snapshot;
  first.retain_from = retain_from_;
  first.committed = committed_;
  const std::uint64_t seq = segments_.empty() ? 1 : segments_.back().seq + 1;
  std::string start = encode_segment_header(seq, segments_.empty() ? 0 : segments_.back().end);
  start += encode_record(seq, encode_batch(first));
  const Segment segment{seq, 0, start.size()};
  start += encode_trailer(seq, {mark_.last, mark_.state.doubt});
  const std::size_t old_capacity = capacity_;
  SKIFF_TRY(const int fd, spare_file(std::max(options_.segment_bytes, start.size() + min_bytes)));
  const std::string spare = options_.directory + "/spare";
  if (::rename(spare.c_str(), path(seq).c_str()) != 0) {
    const int number = errno;
    ::close(fd);
    capacity_ = old_capacity;
    return disk_error(number, path(seq));
  }
  UniqueFd old_file = std::move(file_);
  const bool had_failed = sync_failed_;
  segments_.push_back(segment);
  file_.reset(fd);
  sync_failed_ = false;
  // The name comes first: after a power cut, a recycled file must not have its old name and its new
  // header.
  Result<void> outcome = sync_directory();
  if (outcome) outcome = write_and_sync(start, 0);
  if (outcome && old_file && !had_failed) seal(segments_[segments_.size() - 2], old_file.get());
  if (outcome) return {};
  ::unlink(path(seq).c_str());
  (void)sync_directory();  // the first error is the one to report
  segments_.pop_back();
  file_ = std::move(old_file);
  sync_failed_ = had_failed;
  capacity_ = old_capacity;
  return outcome;
}

// If the log ever ends with `segment`, later ones are lost. The mark shows that too, so this needs
// no sync and may fail.
void Segments::seal(const Segment& segment, int fd) {
  const std::string trailer = encode_trailer(segment.seq, {mark_.last, Doubt::total()});
  (void)write_at(fd, trailer, segment.end, path(segment.seq));
}

Result<void> Segments::sync_directory() {
  const int fd = ::open(options_.directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (fd < 0) return disk_error(errno, options_.directory);
  const int error_number = ::fsync(fd) != 0 ? errno : 0;
  ::close(fd);
  meter_.synced();
  if (error_number != 0) return disk_error(error_number, options_.directory);
  return {};
}

void Segments::record_written(const Entries::Batch& batch) {
  if (batch.restart) {
    for (Segment& segment : segments_) segment.last_index = 0;
    retain_from_ = mark_.snapshot.index + 1;
  }
  retain_from_ = std::max(retain_from_, batch.retain_from);
  committed_ = std::max(committed_, batch.committed);
  if (!batch.entries.empty())
    segments_.back().last_index = std::max(segments_.back().last_index, mark_.last.index);
}

// Oldest first, so that what remains has no gap. One file is kept as the spare.
void Segments::drop_old() {
  while (segments_.size() > 1 && segments_.front().last_index < retain_from_) {
    const std::string old = path(segments_.front().seq);
    const std::string spare = options_.directory + "/spare";
    struct stat info {};
    const bool fits = ::stat(old.c_str(), &info) == 0 &&
                      static_cast<std::size_t>(info.st_size) <= 2 * options_.segment_bytes;
    // Failure is harmless: the next start reads whichever files remain.
    if (!fits || ::rename(old.c_str(), spare.c_str()) != 0) ::unlink(old.c_str());
    segments_.pop_front();
  }
}

// --- Repair.

// Links take no space, and leave the files in place until they are replaced.
Result<std::string> Segments::keep_damaged_files(std::span<const std::uint64_t> old) const {
  if (!options_.make_damaged_directory) return std::string();
  if (old.empty() && ::access(mark_path().c_str(), F_OK) != 0) return std::string();
  SKIFF_TRY(std::string kept, options_.make_damaged_directory());
  kept += "/raft";
  SKIFF_CHECK(files::make_private_directory(kept));
  SKIFF_TRY(const auto earlier, list_segments(kept));
  if (old.empty() && !earlier.empty()) return std::string();  // a missing log displaces no copy
  for (const std::uint64_t seq : earlier) SKIFF_CHECK(remove_file(kept + "/" + segment_name(seq)));
  std::vector<std::string> names(1, std::string(kMarkName));
  for (const std::uint64_t seq : old) names.push_back(segment_name(seq));
  for (const std::string& name : names) {
    const std::string from = fmt::format("{}/{}", options_.directory, name);
    const std::string to = fmt::format("{}/{}", kept, name);
    SKIFF_CHECK(remove_file(to));
    if (::link(from.c_str(), to.c_str()) != 0 && errno != ENOENT) return disk_error(errno, to);
  }
  SKIFF_CHECK(files::sync_parent_directory(kept + "/" + names.front()));
  return kept;
}

// One new segment, whose header supersedes all others.
Result<Segment> Segments::write_whole_log(const Entries::Loaded& content) {
  if (!segments_.empty()) highest_seq_ = std::max(highest_seq_, segments_.back().seq);
  Segment segment{++highest_seq_, 0, 0};
  files::AtomicFile file(path(segment.seq));
  const auto append = [&](const std::string& bytes) {
    meter_.wrote(bytes.size());
    return file.write(bytes);
  };
  SKIFF_CHECK(file.open());
  SKIFF_CHECK(append(encode_segment_header(segment.seq, 0)));
  Entries::Batch batch;
  batch.state = content.state;
  batch.snapshot = content.snapshot;
  batch.committed = content.committed;
  SKIFF_CHECK(append(encode_record(segment.seq, encode_batch(batch))));
  for (std::size_t i = 0; i < content.entries.size();) {
    batch = {};
    batch.first = content.first + i;
    for (std::size_t bytes = 0; i < content.entries.size() && bytes < kCheckStepBytes; ++i) {
      batch.entries.push_back(content.entries[i]);
      bytes += content.entries[i].data->size();
    }
    segment.last_index = content.first + i - 1;
    SKIFF_CHECK(append(encode_record(segment.seq, encode_batch(batch))));
  }
  segment.end = static_cast<std::size_t>(file.size());
  SKIFF_CHECK(append(encode_trailer(segment.seq, {last_position(content), content.state.doubt})));
  SKIFF_CHECK(file.sync());
  meter_.synced();
  // If this fails, the file may exist, and would hide later writes to the old ones.
  needs_rewrite_ = true;
  mark_file_.reset();
  ends_with_trailer_ = false;
  SKIFF_CHECK(file.commit());
  return segment;
}

Result<std::string> Segments::rewrite(const Entries::Loaded& content) {
  SKIFF_CHECK(lock());  // the directory may be gone
  SKIFF_TRY(const auto old, list_segments(options_.directory));
  SKIFF_TRY(const Segment segment, write_whole_log(content));
  segments_.assign(1, segment);
  sync_failed_ = torn_ = false;
  adopt(content);
  SKIFF_CHECK(open_newest());
  needs_rewrite_ = false;
  unused_ = old;
  SKIFF_TRY(std::string kept, keep_damaged_files(old));
  SKIFF_CHECK(create_mark());  // the kept link must not change
  SKIFF_CHECK(prepare_first_write());
  ends_with_trailer_ = true;
  return kept;
}

// --- Checking.

Result<void> Segments::check_step(Check& check) const {
  const auto unchecked = [&](const Segment& s) { return LogOffset{s.seq, s.end} > check.next; };
  const auto segment = std::ranges::find_if(segments_, unchecked);
  if (segment != segments_.end()) {
    const std::string name = path(segment->seq);
    const UniqueFd file(::open(name.c_str(), O_RDONLY | O_CLOEXEC));
    if (!file && errno != ENOENT) return errno_error(errno, name);
    check.damage = file ? check_records(*segment, file.get(), check.next) : name + " is missing";
  }
  // In the same step, or continuous writes would keep the check from ending.
  check.done = !check.damage.empty() || std::ranges::none_of(segments_, unchecked);
  if (check.done && check.damage.empty()) check.damage = check_end();
  return {};
}

std::string Segments::check_records(const Segment& segment, int fd, LogOffset& next) const {
  if (next.seq != segment.seq) {
    if (!decode_segment_header(read_uncached(fd, 0, kSegmentHeaderBytes), segment.seq))
      return "the header of " + path(segment.seq) + " is damaged";
    next = {segment.seq, kSegmentHeaderBytes};
  }
  const auto remaining = static_cast<std::size_t>(segment.end - next.offset);
  std::string bytes = read_uncached(fd, next.offset, std::min(remaining, kCheckStepBytes));
  if (begins_record(bytes, segment.seq) && store::get_fixed(bytes.data(), 8) < remaining) {
    const auto first = record_bytes(static_cast<std::size_t>(store::get_fixed(bytes.data(), 8)));
    if (first > bytes.size()) bytes = read_uncached(fd, next.offset, first);
  }
  std::size_t at = 0;
  while (at < bytes.size()) {
    const auto payload = decode_record(std::string_view(bytes).substr(at), segment.seq);
    if (!payload) break;
    at += record_bytes(payload->size());
  }
  next.offset += at;
  return at > 0 ? "" : fmt::format("{} is damaged at byte {}", path(segment.seq), next.offset);
}

std::string Segments::check_end() const {
  if (needs_rewrite_) return "the Raft log in " + options_.directory + " is incomplete";
  if (segments_.empty()) return "";
  const Segment& newest = segments_.back();
  if (!is_file_at(file_.get(), path(newest.seq))) return path(newest.seq) + " was replaced";
  if (ends_with_trailer_ &&
      !decode_trailer(read_uncached(file_.get(), newest.end, kMaxTrailerBytes), newest.seq)) {
    return fmt::format("{} is damaged at byte {}", path(newest.seq), newest.end);
  }
  if (!mark_file_) return "";
  const std::string expected = encode_mark(mark_);
  const bool intact = is_file_at(mark_file_.get(), mark_path()) &&
                      read_uncached(mark_file_.get(), 0, expected.size()) == expected;
  return intact ? "" : mark_path() + " is damaged or missing";
}

}  // namespace skiff::raft
