#include "skiff/features/backup/tree_archive.hpp"

#include <archive.h>
#include <archive_entry.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/mman.h>
#include <unistd.h>
#include <xxhash.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/linux/file_system.hpp"

namespace skiff::backup {
namespace {

constexpr off_t kArchiveChunkBytes = 16 * Extents::kBlockBytes;
constexpr std::size_t kMaxExtents = 32'768;
constexpr std::size_t kHoleBytes = 4096;  // the shortest hole
// Each takes seconds to minutes: the holes that libarchive is given, and those that are read as
// zeros because there are too many.
constexpr off_t kMaxDataOffset = off_t{1} << 50, kMaxIncludedHoles = off_t{1} << 38;
// libarchive cuts a longer path of a sparse file to fit a ustar header, so the entry also has it as
// an extended attribute, in a namespace that no file system has.
constexpr std::size_t kMaxSparsePath = 99;
constexpr const char* kPathAttribute = "skiff.path";
// The magic number and the length of the last frame, and the start of its content.
constexpr std::string_view kTrailerStart("\x50\x2a\x4d\x18\x1d\x00\x00\x00skiff-export-", 21);
constexpr std::size_t kTrailerBytes = kTrailerStart.size() + 16;

class Checksum {
 public:
  Checksum() { XXH3_64bits_reset(state_.get()); }
  void add(std::string_view bytes) { XXH3_64bits_update(state_.get(), bytes.data(), bytes.size()); }
  std::string trailer() const {
    return std::string(kTrailerStart) + fmt::format("{:016x}", XXH3_64bits_digest(state_.get()));
  }

 private:
  std::unique_ptr<XXH3_state_t, XXH_errorcode (*)(XXH3_state_t*)> state_{XXH3_createState(),
                                                                         XXH3_freeState};
};

Error libarchive_error(archive* a, const std::string& what) {
  const char* text = archive_error_string(a);
  return invalid(what + ": " + (text == nullptr ? "invalid archive" : text));
}

Result<void> read_exactly(int fd, const std::string& name, off_t at, std::span<char> out) {
  while (!out.empty()) {
    const ssize_t got = ::pread(fd, out.data(), out.size(), at);
    if (got <= 0) return errno_error(got == 0 ? EIO : errno, "failed to read " + name);
    out = out.subspan(static_cast<std::size_t>(got));
    at += got;
  }
  return {};
}

std::span<char> chunk_of(std::string& buffer, off_t remaining) {
  return {buffer.data(), std::min(buffer.size(), clamp_size(remaining))};
}

Result<void> verify_checksum(int fd) {
  struct stat status {};
  if (::fstat(fd, &status) != 0 || !S_ISREG(status.st_mode)) return invalid("not a regular file");
  const off_t size = status.st_size - static_cast<off_t>(kTrailerBytes);
  std::string trailer(kTrailerBytes, '\0');
  if (size < 0 || ::pread(fd, trailer.data(), trailer.size(), size) < 0 ||
      !trailer.starts_with(kTrailerStart)) {
    return invalid("the file is incomplete, or was not written by skiff export");
  }
  Checksum checksum;
  std::string buffer(kArchiveChunkBytes, '\0');
  for (off_t at = 0; at < size; at += kArchiveChunkBytes) {
    const std::span<char> chunk = chunk_of(buffer, size - at);
    SKIFF_CHECK(read_exactly(fd, "the file", at, chunk));
    checksum.add({chunk.data(), chunk.size()});
  }
  return checksum.trailer() == trailer ? Result<void>() : invalid("the file is corrupt");
}

Result<sys::TreeEntry> entry_of(archive_entry* h) {
  const auto text = [](const char* value) { return std::string(value == nullptr ? "" : value); };
  sys::TreeEntry entry;
  entry.path = text(archive_entry_pathname(h));
  entry.hard_link_target = text(archive_entry_hardlink(h));
  entry.mode = entry.hard_link_target.empty() ? archive_entry_mode(h) : S_IFREG;
  if (S_ISDIR(entry.mode) && entry.path.ends_with('/')) entry.path.pop_back();
  const auto is_id = [](la_int64_t id) { return id >= 0 && id < UINT32_MAX; };
  if (!is_id(archive_entry_uid(h)) || !is_id(archive_entry_gid(h)) || (entry.mode & S_IFMT) == 0) {
    return invalid(entry.path + " has an invalid owner or type");
  }
  entry.uid = static_cast<uid_t>(archive_entry_uid(h));
  entry.gid = static_cast<gid_t>(archive_entry_gid(h));
  entry.modified = {archive_entry_mtime(h), archive_entry_mtime_nsec(h)};
  entry.size = archive_entry_size(h);
  entry.device = archive_entry_rdev(h);
  entry.link_target = text(archive_entry_symlink(h));
  archive_entry_xattr_reset(h);
  const char* key = nullptr;
  const void* value = nullptr;
  for (std::size_t size = 0; archive_entry_xattr_next(h, &key, &value, &size) == ARCHIVE_OK;) {
    entry.xattrs[text(key)] = size == 0 ? "" : std::string(static_cast<const char*>(value), size);
  }
  if (const auto path = entry.xattrs.extract(kPathAttribute)) entry.path = path.mapped();
  return entry;
}

bool is_zero(std::string_view bytes) {
  return bytes.front() == '\0' &&
         std::memcmp(bytes.data(), bytes.data() + 1, bytes.size() - 1) == 0;
}

// The first bytes of `piece`, which is at `offset`, up to where a hole would begin or end.
std::string_view first_run(std::string_view piece, off_t offset) {
  std::size_t length = kHoleBytes - static_cast<std::size_t>(offset % off_t{kHoleBytes});
  const bool zero = is_zero(piece.substr(0, length));
  while (length < piece.size() && is_zero(piece.substr(length, kHoleBytes)) == zero)
    length += kHoleBytes;
  return piece.substr(0, length);
}

bool punch_hole(int fd, off_t offset, std::size_t length) {
  return ::fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, offset,
                     static_cast<off_t>(length)) == 0;
}

// libarchive wants bytes for a hole too, and drops them. A mapping that nobody reads takes no
// memory, so the steps can be large.
Result<void> skip_hole(off_t bytes, std::string_view buffer, const ByteSink& write) {
  if (bytes <= std::ssize(buffer)) return write(buffer.substr(0, clamp_size(bytes)));
  const std::size_t step = clamp_size(std::min(bytes, off_t{1} << 27));
  void* zeros = ::mmap(nullptr, step, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (zeros == MAP_FAILED) return errno_error(errno, "failed to skip a hole");
  const ScopeExit unmap([&] { ::munmap(zeros, step); });
  for (; bytes > 0; bytes -= static_cast<off_t>(step))
    SKIFF_CHECK(write({static_cast<const char*>(zeros), std::min(step, clamp_size(bytes))}));
  return {};
}

}  // namespace

ByteSource read_from(int fd, std::string name) {
  return [fd, name = std::move(name),
          buffer = std::string(kArchiveChunkBytes, '\0')]() mutable -> Result<std::string_view> {
    const ssize_t got = ::read(fd, buffer.data(), buffer.size());
    if (got < 0) return errno_error(errno, "failed to read " + name);
    return std::string_view(buffer.data(), static_cast<std::size_t>(got));
  };
}

Extents Extents::of_size(off_t size) {
  Extents out;
  if (size > 0) out.add({0, size});
  return out;
}

Result<Extents> Extents::of_data(int fd, const sys::TreeEntry& entry) {
  if (entry.size <= kBlockBytes) return of_size(entry.size);
  const auto too_sparse = [&] {
    return invalid("failed to read " + entry.path + ": its holes are too large or too many");
  };
  Extents out;
  off_t included_holes = 0;
  for (off_t at = 0; at < entry.size;) {
    const off_t data = ::lseek(fd, at, SEEK_DATA);
    const off_t hole = data < 0 ? data : ::lseek(fd, data, SEEK_HOLE);
    if ((hole < 0 && errno == ENXIO) || data >= entry.size) break;  // only a hole is left
    if (hole < 0) return errno_error(errno, "failed to read " + entry.path);
    const off_t last = std::max(data, hole - 1);
    if (last > kMaxDataOffset) return too_sparse();
    at = std::min(entry.size, last - last % kBlockBytes + kBlockBytes);
    out.add({data - data % kBlockBytes, at});
    included_holes -= at - (data - data % kBlockBytes);
  }
  for (const auto [begin, end] : out.ranges()) included_holes += end - begin;
  if (included_holes > kMaxIncludedHoles) return too_sparse();
  return out;
}

void Extents::add(Range range) {
  const auto append = [this](Range next) {
    if (!ranges_.empty() && next.begin - ranges_.back().end <= included_gap_) {
      ranges_.back().end = next.end;
    } else {
      ranges_.push_back(next);
    }
  };
  append(range);
  while (ranges_.size() > kMaxExtents) {
    included_gap_ = std::max(kBlockBytes, 2 * included_gap_);
    std::ranges::for_each(std::exchange(ranges_, {}), append);
  }
}

ArchiveWriter::ArchiveWriter(ByteSink sink)
    : sink_(std::move(sink)),
      buffer_(kArchiveChunkBytes, '\0'),
      archive_(archive_write_new(), archive_write_free) {}

// libarchive would complete the archive.
ArchiveWriter::~ArchiveWriter() { written_ = Error{Code::canceled, "the archive was abandoned"}; }

Result<std::unique_ptr<ArchiveWriter>> ArchiveWriter::open(ByteSink sink, Compression compression) {
  std::unique_ptr<ArchiveWriter> out(new ArchiveWriter(std::move(sink)));
  const auto write = [](archive*, void* self, const void* data, std::size_t size) -> la_ssize_t {
    auto& writer = *static_cast<ArchiveWriter*>(self);
    if (writer.written_) writer.written_ = writer.sink_({static_cast<const char*>(data), size});
    return writer.written_ ? static_cast<la_ssize_t>(size) : -1;
  };
  archive* a = out->archive_.get();
  const bool compresses = compression == Compression::zstd;
  if (archive_write_set_format_pax(a) != ARCHIVE_OK ||
      // libarchive escapes the name in a SCHILY.xattr record too, but does not undo that.
      archive_write_set_options(a, "pax:hdrcharset=BINARY,pax:xattrheader=LIBARCHIVE") !=
          ARCHIVE_OK ||
      (compresses && (archive_write_add_filter_zstd(a) != ARCHIVE_OK ||
                      archive_write_set_options(a, "zstd:compression-level=1") != ARCHIVE_OK)) ||
      archive_write_set_bytes_per_block(a, 0) != ARCHIVE_OK ||
      archive_write_open(a, out.get(), nullptr, write, nullptr) != ARCHIVE_OK) {
    return out->error("failed to start the archive");
  }
  return out;
}

Error ArchiveWriter::error(const std::string& what) const {
  return written_ ? libarchive_error(archive_.get(), what) : written_.error();
}

Result<void> ArchiveWriter::write_header(const sys::TreeEntry& entry, const Extents& extents) {
  const std::unique_ptr<archive_entry, void (*)(archive_entry*)> header(archive_entry_new(),
                                                                        archive_entry_free);
  archive_entry* h = header.get();
  archive_entry_copy_pathname(h, entry.path.c_str());
  archive_entry_set_mode(h, entry.mode);
  archive_entry_set_uid(h, entry.uid);
  archive_entry_set_gid(h, entry.gid);
  archive_entry_set_mtime(h, entry.modified.tv_sec, entry.modified.tv_nsec);
  archive_entry_set_rdev(h, entry.device);
  const off_t size = entry.hard_link_target.empty() ? entry.size : 0;
  archive_entry_set_size(h, size);
  if (S_ISLNK(entry.mode)) archive_entry_copy_symlink(h, entry.link_target.c_str());
  if (!entry.hard_link_target.empty())
    archive_entry_copy_hardlink(h, entry.hard_link_target.c_str());
  for (const auto& [key, value] : entry.xattrs) {
    if (key == kPathAttribute) continue;
    archive_entry_xattr_add_entry(h, key.c_str(), value.data(), value.size());
  }
  // libarchive ignores a single extent that covers the file, and takes none for that too.
  for (const auto [begin, end] : extents.ranges())
    archive_entry_sparse_add_entry(h, begin, end - begin);
  if (size > 0 && extents.ranges().empty()) archive_entry_sparse_add_entry(h, size, 0);
  if (archive_entry_sparse_count(h) > 0 && entry.path.size() > kMaxSparsePath)
    archive_entry_xattr_add_entry(h, kPathAttribute, entry.path.data(), entry.path.size());
  if (archive_write_header(archive_.get(), h) >= ARCHIVE_WARN) return {};
  return error("failed to add " + entry.path);
}

Result<void> ArchiveWriter::write_data(std::string_view bytes) {
  if (archive_write_data(archive_.get(), bytes.data(), bytes.size()) >= 0) return {};
  return error("failed to write the archive");
}

Result<void> ArchiveWriter::add(const sys::TreeEntry& entry, int fd) {
  if (!S_ISREG(entry.mode) || !entry.hard_link_target.empty()) return write_header(entry, {});
  if (entry.path.size() > kMaxSparsePath) return add_whole(entry, fd);  // for other readers
  SKIFF_TRY(const Extents extents, Extents::of_data(fd, entry));
  return add_extents(entry, extents, std::bind_front(read_exactly, fd, std::cref(entry.path)));
}

Result<void> ArchiveWriter::add_whole(const sys::TreeEntry& entry, int fd) {
  return add_extents(entry, Extents::of_size(entry.size),
                     std::bind_front(read_exactly, fd, std::cref(entry.path)));
}

Result<void> ArchiveWriter::add_extents(const sys::TreeEntry& entry, const Extents& extents,
                                        const ReadContent& read) {
  SKIFF_CHECK(write_header(entry, extents));
  const auto write_content = [&]() -> Result<void> {
    off_t at = 0;
    for (const auto [begin, end] : extents.ranges()) {
      if (at < begin)
        SKIFF_CHECK(skip_hole(begin - at, buffer_, [this](auto b) { return write_data(b); }));
      for (at = begin; at < end;) {
        const std::span<char> chunk = chunk_of(buffer_, end - at);
        SKIFF_CHECK(read(at, chunk));
        SKIFF_CHECK(write_data({chunk.data(), chunk.size()}));
        at += static_cast<off_t>(chunk.size());
      }
    }
    return {};
  };
  const Result<void> written = write_content();
  // libarchive writes the list of extents only with the first byte. It fills the rest of an entry
  // with zeros, so the archive can go on after a file that is unreadable.
  if (entry.size > 0 && (!written || extents.ranges().empty())) {
    constexpr char kZero = 0;
    const Result<void> begun = write_data({&kZero, 1});
    if (written) return begun;
  }
  return written;
}

Result<void> ArchiveWriter::add_text(sys::TreeEntry entry, std::string_view content) {
  entry.size = static_cast<off_t>(content.size());
  SKIFF_CHECK(write_header(entry, Extents::of_size(entry.size)));
  return write_data(content);
}

Result<void> ArchiveWriter::close() {
  if (archive_write_close(archive_.get()) == ARCHIVE_OK && written_) return {};
  return error("failed to end the archive");
}

ArchiveReader::ArchiveReader(ByteSource source)
    : source_(std::move(source)), archive_(archive_read_new(), archive_read_free) {}

Result<std::unique_ptr<ArchiveReader>> ArchiveReader::open(ByteSource source,
                                                           Compression compression) {
  std::unique_ptr<ArchiveReader> out(new ArchiveReader(std::move(source)));
  const auto read = [](archive*, void* self, const void** data) -> la_ssize_t {
    auto& reader = *static_cast<ArchiveReader*>(self);
    if (reader.failure_) return -1;
    const Result<std::string_view> bytes = reader.source_();
    if (!bytes) {
      reader.failure_ = bytes.error();
      return -1;
    }
    *data = bytes->data();
    return static_cast<la_ssize_t>(bytes->size());
  };
  archive* a = out->archive_.get();
  if ((compression == Compression::zstd && archive_read_support_filter_zstd(a) != ARCHIVE_OK) ||
      archive_read_support_format_tar(a) != ARCHIVE_OK ||
      archive_read_open(a, out.get(), nullptr, read, nullptr) != ARCHIVE_OK) {
    return out->error("failed to open the archive");
  }
  return out;
}

Error ArchiveReader::error(const std::string& what) const {
  return failure_ ? *failure_ : libarchive_error(archive_.get(), what);
}

Result<std::optional<sys::TreeEntry>> ArchiveReader::next() {
  archive_entry* header = nullptr;
  const int status = archive_read_next_header(archive_.get(), &header);
  if (failure_ || status == ARCHIVE_RETRY || status < ARCHIVE_WARN)
    return error("failed to read the archive");
  if (status == ARCHIVE_EOF) return std::nullopt;
  SKIFF_TRY(sys::TreeEntry entry, entry_of(header));
  path_ = entry.path;
  size_ = entry.size;
  position_ = 0;
  return entry;
}

Result<std::string_view> ArchiveReader::read_piece(off_t* offset) {
  const void* data = nullptr;
  std::size_t size = 0;
  for (la_int64_t at = 0; size == 0; *offset = at) {
    const int status = archive_read_data_block(archive_.get(), &data, &size, &at);
    if (status == ARCHIVE_EOF) return std::string_view();
    if (status != ARCHIVE_OK) return error("failed to extract " + path_);
  }
  return std::string_view(static_cast<const char*>(data), size);
}

Result<std::string_view> ArchiveReader::read() {
  off_t offset = 0;
  SKIFF_TRY(const std::string_view piece, read_piece(&offset));
  if (position_ != (piece.empty() ? size_ : offset)) return invalid(path_ + " has a hole");
  position_ += static_cast<off_t>(piece.size());
  return piece;
}

Result<void> ArchiveReader::extract(int fd) {
  const off_t old_size = ::lseek(fd, 0, SEEK_END);
  if (old_size < 0) return errno_error(errno, "failed to seek in " + path_);
  for (off_t offset = 0;;) {
    SKIFF_TRY(std::string_view piece, read_piece(&offset));
    if (piece.empty()) break;
    while (!piece.empty()) {
      const std::string_view run = first_run(piece, offset);
      if (!is_zero(run) || (offset < old_size && !punch_hole(fd, offset, run.size()))) {
        if (::lseek(fd, offset, SEEK_SET) < 0)
          return errno_error(errno, "failed to seek in " + path_);
        SKIFF_CHECK(files::write_all(fd, run, path_));
      }
      offset += static_cast<off_t>(run.size());
      piece.remove_prefix(run.size());
    }
  }
  if (::ftruncate(fd, size_) == 0) return {};
  return errno_error(errno, "failed to set the size of " + path_);
}

Result<TreeExtractor> TreeExtractor::create(const std::string& root, FindLayerPart layer_part) {
  if (::mkdir(root.c_str(), 0700) != 0) return errno_error(errno, "failed to create " + root);
  if (layer_part && !sys::probe_file_system(root).no_overlay) layer_part = nullptr;
  SKIFF_TRY(sys::TreeWriter writer, sys::TreeWriter::open(root));
  return TreeExtractor(std::move(writer), std::move(layer_part));
}

Result<void> TreeExtractor::add(const sys::TreeEntry& entry, ArchiveReader& reader) {
  const LayerPart part = layer_part_ ? layer_part_(entry.path) : LayerPart();
  for (const auto& one : part ? converter_.convert(entry, *part) : std::vector{entry}) {
    SKIFF_CHECK(writer_.add(one, [&](int file) {
      return S_ISREG(entry.mode) ? reader.extract(file) : Result<void>();
    }));
  }
  return {};
}

Result<void> write_archive(const std::string& root, const sys::TreeFilter& filter, int fd) {
  Checksum checksum;
  const auto write = [&](std::string_view bytes) {
    checksum.add(bytes);
    return files::write_all(fd, bytes, "the file");
  };
  SKIFF_TRY(const auto writer, ArchiveWriter::open(write, Compression::zstd));
  SKIFF_CHECK(sys::walk_tree(root, filter, std::bind_front(&ArchiveWriter::add, writer.get())));
  SKIFF_CHECK(writer->close());
  return files::write_all(fd, checksum.trailer(), "the file");
}

Result<void> extract_archive(int fd, const std::string& root, const EntryCheck& admit,
                             FindLayerPart layer_part) {
  SKIFF_CHECK(verify_checksum(fd));
  SKIFF_TRY(TreeExtractor tree, TreeExtractor::create(root, std::move(layer_part)));
  SKIFF_TRY(const auto reader, ArchiveReader::open(read_from(fd, "the file"), Compression::zstd));
  for (;;) {
    SKIFF_TRY(std::optional<sys::TreeEntry> entry, reader->next());
    if (!entry) return tree.finish();
    SKIFF_TRY(const bool wanted, admit(*entry));
    if (wanted) SKIFF_CHECK(tree.add(*entry, *reader));
  }
}

}  // namespace skiff::backup
