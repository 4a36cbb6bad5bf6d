#include "saves/tree_archive.hpp"

#include <archive.h>
#include <archive_entry.h>
#include <fmt/format.h>
#include <unistd.h>
#include <xxhash.h>

#include <algorithm>
#include <cerrno>
#include <memory>

#include "saves/layout.hpp"
#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/linux/file_system.hpp"

namespace skiff::localcluster {
namespace {

constexpr std::size_t kChunkBytes = 256U << 10U;
// The magic number and the length of the last frame, and the start of its content.
constexpr std::string_view kTrailerStart("\x50\x2a\x4d\x18\x1d\x00\x00\x00skiff-export-", 21);
constexpr std::size_t kTrailerBytes = kTrailerStart.size() + 16;

using ArchiveHandle = std::unique_ptr<archive, int (*)(archive*)>;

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

// Calls `each` with the first `size` bytes of `fd`, in pieces.
Result<void> read_chunks(int fd, off_t size, const std::string& name,
                         const std::function<Result<void>(std::string_view)>& each) {
  std::string buffer(std::min(kChunkBytes, clamp_size(size)), '\0');
  for (off_t at = 0; at < size;) {
    const std::size_t wanted = std::min(buffer.size(), clamp_size(size - at));
    const ssize_t got = ::pread(fd, buffer.data(), wanted, at);
    if (got <= 0) return errno_error(got == 0 ? EIO : errno, "failed to read " + name);
    SKIFF_CHECK(each({buffer.data(), static_cast<std::size_t>(got)}));
    at += got;
  }
  return {};
}

struct ArchiveOutput {
  int fd = -1;
  Checksum checksum;

  static la_ssize_t write(archive* a, void* self, const void* data, std::size_t size) {
    auto& output = *static_cast<ArchiveOutput*>(self);
    const std::string_view bytes(static_cast<const char*>(data), size);
    output.checksum.add(bytes);
    const Result<void> written = files::write_all(output.fd, bytes, "the file");
    if (written) return static_cast<la_ssize_t>(size);
    archive_set_error(a, EIO, "%s", written.error().message.c_str());
    return -1;
  }
};

Result<void> write_entry(archive* a, const sys::TreeEntry& entry, int fd) {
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
    archive_entry_xattr_add_entry(h, key.c_str(), value.data(), value.size());
  }
  const std::string what = "failed to add " + entry.path;
  if (archive_write_header(a, h) < ARCHIVE_WARN) return libarchive_error(a, what);
  return read_chunks(fd, size, entry.path, [&](std::string_view bytes) -> Result<void> {
    if (archive_write_data(a, bytes.data(), bytes.size()) < 0) return libarchive_error(a, what);
    return {};
  });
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
  SKIFF_CHECK(read_chunks(fd, size, "the file", [&](std::string_view bytes) {
    checksum.add(bytes);
    return Result<void>();
  }));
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
  return entry;
}

// Blocks of zeros become holes.
Result<void> extract_content(archive* a, const sys::TreeEntry& entry, int fd) {
  const void* data = nullptr;
  std::size_t size = 0;
  for (la_int64_t offset = 0;;) {
    const int status = archive_read_data_block(a, &data, &size, &offset);
    if (status == ARCHIVE_EOF) break;
    if (status != ARCHIVE_OK) return libarchive_error(a, "failed to extract " + entry.path);
    const std::string_view bytes(static_cast<const char*>(data), size);
    if (bytes.find_first_not_of('\0') == std::string_view::npos) continue;
    if (::lseek(fd, offset, SEEK_SET) < 0) return errno_error(errno, "failed to seek");
    SKIFF_CHECK(files::write_all(fd, bytes, entry.path));
  }
  if (::ftruncate(fd, entry.size) == 0) return {};
  return errno_error(errno, "failed to set the size of " + entry.path);
}

}  // namespace

Result<void> write_archive(const std::string& root, const sys::TreeFilter& filter, int fd) {
  ArchiveOutput output;
  output.fd = fd;
  const ArchiveHandle handle(archive_write_new(), archive_write_free);
  archive* a = handle.get();
  if (archive_write_set_format_pax(a) != ARCHIVE_OK ||
      archive_write_add_filter_zstd(a) != ARCHIVE_OK ||
      archive_write_set_options(a, "pax:hdrcharset=BINARY,zstd:compression-level=1") !=
          ARCHIVE_OK ||
      archive_write_set_bytes_per_block(a, 0) != ARCHIVE_OK ||
      archive_write_open(a, &output, nullptr, ArchiveOutput::write, nullptr) != ARCHIVE_OK) {
    return libarchive_error(a, "failed to start the archive");
  }
  SKIFF_CHECK(sys::walk_tree(root, filter, std::bind_front(write_entry, a)));
  if (archive_write_close(a) != ARCHIVE_OK) return libarchive_error(a, "failed to end the archive");
  return files::write_all(fd, output.checksum.trailer(), "the file");
}

Result<void> extract_archive(int fd, const std::string& root, const EntryCheck& admit) {
  SKIFF_CHECK(verify_checksum(fd));
  if (::mkdir(root.c_str(), 0700) != 0) return errno_error(errno, "failed to create " + root);
  runtime::MarkerConverter converter;
  const bool has_overlayfs = !sys::probe_file_system(root).no_overlay;
  SKIFF_TRY(sys::TreeWriter writer, sys::TreeWriter::open(root));
  const ArchiveHandle handle(archive_read_new(), archive_read_free);
  archive* a = handle.get();
  if (archive_read_support_filter_zstd(a) != ARCHIVE_OK ||
      archive_read_support_format_tar(a) != ARCHIVE_OK ||
      archive_read_open_fd(a, fd, kChunkBytes) != ARCHIVE_OK) {
    return libarchive_error(a, "failed to open the archive");
  }
  for (archive_entry* header = nullptr;;) {
    const int status = archive_read_next_header(a, &header);
    if (status == ARCHIVE_EOF) return writer.finish();
    if (status != ARCHIVE_OK && status != ARCHIVE_WARN) {
      return libarchive_error(a, "failed to read the archive");
    }
    SKIFF_TRY(sys::TreeEntry entry, entry_of(header));
    SKIFF_TRY(const bool wanted, admit(entry));
    if (!wanted) continue;
    for (const auto& one :
         has_overlayfs ? std::vector{entry} : adapt_without_overlayfs(entry, converter)) {
      SKIFF_CHECK(writer.add(one, [&](int file) {
        return S_ISREG(entry.mode) ? extract_content(a, entry, file) : Result<void>();
      }));
    }
  }
}

}  // namespace skiff::localcluster
