#include "storage/segments.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/descriptor_io.hpp"
#include "skiff/storage/store/checksum.hpp"
#include "skiff/storage/store/format.hpp"

namespace skiff::raft {
namespace {

// File: magic, format, sequence number, where the file before ends, checksum; then records. Record:
// size, sequence number of its file, checksum, bytes, zeros to a multiple of 8.
constexpr std::string_view kMagic = "skiffrft";
constexpr std::uint32_t kFormat = 2;
constexpr std::size_t kFileHeaderBytes = 40;
constexpr std::size_t kRecordHeaderBytes = 24;
constexpr std::string_view kPrefix = "entries-";

std::size_t padded(std::size_t n) { return (n + 7) & ~std::size_t{7}; }

struct FileHeader {
  std::uint32_t format = kFormat;
  std::uint64_t seq = 0;
  std::uint64_t previous_end = 0;
};

std::string encode_header(const FileHeader& header) {
  std::string out(kMagic);
  store::put_fixed32(out, header.format);
  store::put_fixed32(out, 0);
  store::put_fixed64(out, header.seq);
  store::put_fixed64(out, header.previous_end);
  store::put_fixed64(out, store::checksum(out));
  return out;
}

// Empty: damaged, or of a format that this skiff does not know.
std::optional<FileHeader> decode_header(std::string_view file) {
  if (file.size() < kFileHeaderBytes || !file.starts_with(kMagic)) return std::nullopt;
  FileHeader out;
  out.format = static_cast<std::uint32_t>(store::get_fixed(file.data() + 8, 4));
  out.seq = store::get_fixed(file.data() + 16, 8);
  out.previous_end = store::get_fixed(file.data() + 24, 8);
  if (out.format != kFormat) return std::nullopt;
  if (!file.starts_with(encode_header(out))) return std::nullopt;
  return out;
}

std::string encode_record(std::uint64_t seq, std::string_view payload) {
  std::string out;
  out.reserve(kRecordHeaderBytes + padded(payload.size()));
  store::put_fixed64(out, payload.size());
  store::put_fixed64(out, seq);
  store::put_fixed64(out, store::checksum(payload, seq ^ payload.size()));
  out.append(payload);
  out.resize(kRecordHeaderBytes + padded(payload.size()), '\0');
  return out;
}

// The record at `at`, if there is a whole one of this file.
std::optional<std::string_view> record_at(std::string_view file, std::size_t at,
                                          const FileHeader& header) {
  if (at + kRecordHeaderBytes > file.size()) return std::nullopt;
  const std::uint64_t size = store::get_fixed(file.data() + at, 8);
  if (size == 0 || size > file.size() - at - kRecordHeaderBytes) return std::nullopt;
  if (store::get_fixed(file.data() + at + 8, 8) != header.seq) return std::nullopt;
  const std::string_view payload = file.substr(at + kRecordHeaderBytes, size);
  const std::uint64_t sum = store::checksum(payload, header.seq ^ size);
  if (store::get_fixed(file.data() + at + 16, 8) != sum) return std::nullopt;
  return payload;
}

bool any_record_after(std::string_view file, std::size_t at, const FileHeader& header) {
  for (at = padded(at + 1); at + kRecordHeaderBytes <= file.size(); at += 8) {
    if (record_at(file, at, header)) return true;
  }
  return false;
}

Error disk_error(int number, const std::string& what) {
  Error error = errno_error(number, what);
  error.code = Code::unavailable;
  if (number == ENOSPC || number == EDQUOT) {
    error.message = what + ": the disk is full; writes resume when space is available";
  }
  return error;
}

}  // namespace

Result<std::unique_ptr<Segments>> Segments::open(EntriesOptions options, Meter meter) {
  SKIFF_CHECK(files::make_private_directory(options.directory));
  std::unique_ptr<Segments> out(new Segments(std::move(options), std::move(meter)));
  const std::string lock = out->options_.directory + "/lock";
  out->lock_.reset(::open(lock.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  if (!out->lock_) return errno_error(errno, lock);
  if (::flock(out->lock_.get(), LOCK_EX | LOCK_NB) != 0) {
    if (errno != EWOULDBLOCK) return errno_error(errno, lock + " cannot be locked");
    return Error{Code::conflict, out->options_.directory + " is in use by another skiff"};
  }
  return out;
}

std::string Segments::path(std::uint64_t seq) const {
  return fmt::format("{}/{}{:016x}", options_.directory, kPrefix, seq);
}

Result<void> Segments::list() {
  DIR* directory = ::opendir(options_.directory.c_str());
  if (directory == nullptr) return errno_error(errno, options_.directory);
  while (const dirent* entry = ::readdir(directory)) {
    const std::string_view name = entry->d_name;
    if (!name.starts_with(kPrefix) || name.size() != kPrefix.size() + 16) continue;
    Segment segment;
    segment.seq = std::strtoull(entry->d_name + kPrefix.size(), nullptr, 16);
    if (segment.seq != 0) segments_.push_back(segment);
  }
  ::closedir(directory);
  std::ranges::sort(segments_, [](const Segment& a, const Segment& b) { return a.seq < b.seq; });
  for (std::size_t i = 1; i < segments_.size(); ++i) {
    if (segments_[i].seq != segments_[i - 1].seq + 1) {
      return Error{Code::internal,
                   path(segments_[i - 1].seq + 1) +
                       " is missing: remove this server from the cluster and rejoin it; " +
                       store::kRejoinAdvice};
    }
  }
  return {};
}

Result<std::string> Segments::read_file(const std::string& path) const {
  const UniqueFd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  struct stat info {};
  if (!file || ::fstat(file.get(), &info) != 0) return errno_error(errno, path);
  return files::read_at(file.get(), 0, static_cast<std::size_t>(info.st_size), path);
}

// Returns false if the newest file was created but never used. `expected_end` is this file's end
// offset according to the next file, or 0 for the newest.
Result<bool> Segments::read_segment(Segment& segment, bool newest, std::size_t expected_end,
                                    Entries::Loaded& loaded) {
  const std::string name = path(segment.seq);
  const Error bad{Code::internal,
                  name + " is corrupt: remove this server from the cluster and rejoin it; " +
                      store::kRejoinAdvice};
  SKIFF_TRY(const auto file, read_file(name));
  const auto header = decode_header(file);
  if (!header || header->seq != segment.seq) {
    if (file.size() >= 16 && file.starts_with(kMagic) &&
        store::get_fixed(file.data() + 8, 4) > kFormat) {
      return Error{Code::internal, name + " was written by a newer skiff: upgrade this server"};
    }
    // After a crash, a newly recycled file may still have its old contents.
    const bool unused = file.find_first_not_of('\0') == file.npos ||
                        (file.size() >= kFileHeaderBytes && file.starts_with(kMagic) &&
                         store::get_fixed(file.data() + 16, 8) < segment.seq);
    if (newest && unused) return false;
    if (file.size() >= 16 && file.starts_with(kMagic) &&
        store::get_fixed(file.data() + 8, 4) == 1) {
      return store::obsolete_format(name);
    }
    return bad;
  }
  std::size_t at = kFileHeaderBytes;
  while (expected_end == 0 || at < expected_end) {
    const auto payload = record_at(file, at, *header);
    if (!payload) break;
    SKIFF_TRY(auto batch, decode_batch(*payload));
    if (!batch.entries.empty()) {
      segment.last_index =
          std::max<Index>(segment.last_index, batch.first + batch.entries.size() - 1);
    }
    if (!apply_batch(loaded, std::move(batch))) return bad;
    at += kRecordHeaderBytes + padded(payload->size());
  }
  if (expected_end != 0 ? at != expected_end : any_record_after(file, at, *header)) return bad;
  // The first record is incomplete, so nothing in this segment was acknowledged.
  if (newest && at == kFileHeaderBytes) return false;
  segment.end = at;
  return true;
}

Result<Entries::Loaded> Segments::load() {
  SKIFF_CHECK(list());
  Entries::Loaded loaded;
  // Each file says where the one before it ends, so that is read first.
  std::vector<std::size_t> ends(segments_.size() + 1, 0);
  for (std::size_t i = 0; i < segments_.size(); ++i) {
    SKIFF_TRY(const auto file, read_file(path(segments_[i].seq)));
    if (file.size() >= kFileHeaderBytes &&
        store::get_fixed(file.data() + 16, 8) == segments_[i].seq) {
      ends[i] = store::get_fixed(file.data() + 24, 8);
    }
  }
  for (std::size_t i = 0; i < segments_.size(); ++i) {
    const bool newest = i + 1 == segments_.size();
    const std::size_t end = newest ? 0 : ends[i + 1];
    SKIFF_TRY(const bool used, read_segment(segments_[i], newest, end, loaded));
    if (used) continue;
    const std::string name = path(segments_[i].seq);
    if (::unlink(name.c_str()) != 0) return errno_error(errno, name);
    segments_.pop_back();
    break;
  }
  // What was loaded counts as stored, but the previous process may not have synced it. The newest
  // file stays open.
  SKIFF_CHECK(sync_directory());
  for (const Segment& segment : segments_) {
    const std::string name = path(segment.seq);
    file_.reset(::open(name.c_str(), O_RDWR | O_CLOEXEC));
    if (!file_ || ::fsync(file_.get()) != 0) return errno_error(errno, name);
    struct stat info {};
    if (::fstat(file_.get(), &info) == 0) capacity_ = static_cast<std::size_t>(info.st_size);
  }
  if (loaded.entries.empty()) loaded.first = loaded.snapshot.index + 1;
  state_ = loaded.state;
  metadata_ = loaded.snapshot;
  committed_ = loaded.committed;
  retain_from_ = loaded.first;
  return loaded;
}

Result<void> Segments::write(const Entries::Batch& batch) {
  const std::string payload = encode_batch(batch);
  const std::size_t size = kRecordHeaderBytes + padded(payload.size());
  const bool full = segments_.empty() || segments_.back().end + size > capacity_;
  if (full || sync_failed_) SKIFF_CHECK(begin_segment(size));
  Segment& segment = segments_.back();
  SKIFF_CHECK(write_and_sync(encode_record(segment.seq, payload), segment.end));
  segment.end += size;
  record_written(batch);
  drop_old();
  return {};
}

Result<void> Segments::write_and_sync(std::string_view bytes, std::size_t at) {
  const std::string name = path(segments_.back().seq);
  for (std::size_t done = 0; done < bytes.size();) {
    const ssize_t n = ::pwrite(file_.get(), bytes.data() + done, bytes.size() - done,
                               static_cast<off_t>(at + done));
    if (n < 0 && errno == EINTR) continue;
    if (n <= 0) return disk_error(n < 0 ? errno : EIO, name);
    done += static_cast<std::size_t>(n);
  }
  meter_.wrote(bytes.size());
  if (::fdatasync(file_.get()) != 0) {
    // The kernel may have dropped the failed pages, so never write to this file again.
    sync_failed_ = true;
    return disk_error(errno, name);
  }
  meter_.synced();
  return {};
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
  first.state = state_;
  first.snapshot = metadata_;
  first.retain_from = retain_from_;
  first.committed = committed_;
  const std::string payload = encode_batch(first);
  const std::size_t used = kFileHeaderBytes + kRecordHeaderBytes + padded(payload.size());
  const std::size_t old_capacity = capacity_;
  SKIFF_TRY(const int fd, spare_file(std::max(options_.segment_bytes, padded(used + min_bytes))));
  const std::uint64_t seq = segments_.empty() ? 1 : segments_.back().seq + 1;
  const std::string spare = options_.directory + "/spare";
  if (::rename(spare.c_str(), path(seq).c_str()) != 0) {
    const int number = errno;
    ::close(fd);
    capacity_ = old_capacity;
    return disk_error(number, path(seq));
  }
  UniqueFd old_file = std::move(file_);
  const bool had_failed = sync_failed_;
  const std::size_t previous_end = segments_.empty() ? 0 : segments_.back().end;
  Segment segment;
  segment.seq = seq;
  segment.end = used;
  segments_.push_back(segment);
  file_.reset(fd);
  sync_failed_ = false;
  // The name comes first: after a power cut, a recycled file must not have its old name and its new
  // header.
  Result<void> outcome = sync_directory();
  const std::string header = encode_header({kFormat, seq, previous_end});
  if (outcome) outcome = write_and_sync(header + encode_record(seq, payload), 0);
  if (outcome) return {};
  ::unlink(path(seq).c_str());
  (void)sync_directory();  // the first error is the one to report
  segments_.pop_back();
  file_ = std::move(old_file);
  sync_failed_ = had_failed;
  capacity_ = old_capacity;
  return outcome;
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
  if (batch.state) state_ = *batch.state;
  if (batch.snapshot) metadata_ = *batch.snapshot;
  if (batch.restart) {
    for (Segment& segment : segments_) segment.last_index = 0;
    retain_from_ = metadata_.index + 1;
  }
  retain_from_ = std::max(retain_from_, batch.retain_from);
  committed_ = std::max(committed_, batch.committed);
  if (!batch.entries.empty()) {
    Segment& segment = segments_.back();
    segment.last_index =
        std::max<Index>(segment.last_index, batch.first + batch.entries.size() - 1);
  }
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

}  // namespace skiff::raft
