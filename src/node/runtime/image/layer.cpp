#include "image/layer.hpp"

#include <archive.h>
#include <archive_entry.h>
#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>

#include "image/archive.hpp"
#include "image/digest.hpp"
#include "image/extract.hpp"
#include "image/path_walk.hpp"

namespace skiff::runtime {
namespace {

constexpr std::uint64_t kRatioCheckMinBytes = 64ULL << 20U;
constexpr std::size_t kTarBlock = 512;
constexpr std::string_view kWhiteout = ".wh.";
constexpr std::string_view kOpaque = ".wh..wh..opq";
constexpr std::string_view kAufs = ".wh..wh.";  // aufs's own bookkeeping: not content

Error limit_error(std::string_view what) {
  return {Code::too_large, fmt::format("the image layer {}: it is corrupt or malicious", what)};
}

// Decompresses a layer blob into a tar stream, and hashes and counts both.
class Decompressor {
 public:
  Decompressor(const ByteSource& source, const UnpackLimits& limits)
      : source_(source), limits_(limits), reader_(archive_read_new()) {
    add_filters(reader_.get());
    archive_read_support_format_raw(reader_.get());
    archive_read_support_format_empty(reader_.get());
  }

  Result<void> open() {
    if (archive_read_open(reader_.get(), this, nullptr, &Decompressor::read_callback, nullptr) !=
        ARCHIVE_OK) {
      return failure();
    }
    archive_entry* entry = nullptr;
    const int got = archive_read_next_header(reader_.get(), &entry);
    if (got == ARCHIVE_EOF) {
      ended_ = true;
    } else if (got < ARCHIVE_WARN) {
      return failure();
    }
    return {};
  }

  // Empty at the end.
  Result<std::span<const char>> read() {
    if (ended_) return std::span<const char>{};
    const la_ssize_t n = archive_read_data(reader_.get(), buffer_.data(), buffer_.size());
    if (n < 0) return failure();
    if (n == 0) ended_ = true;
    const auto size = static_cast<std::size_t>(n);
    uncompressed_bytes_ += size;
    if (uncompressed_bytes_ > limits_.layer_bytes) {
      return limit_error(fmt::format("unpacks to more than {} bytes", limits_.layer_bytes));
    }
    if (uncompressed_bytes_ > kRatioCheckMinBytes &&
        uncompressed_bytes_ / limits_.ratio > compressed_bytes_) {
      return limit_error(fmt::format("unpacks to more than {} times its size", limits_.ratio));
    }
    tar_hash_.update({buffer_.data(), size});
    return std::span<const char>(buffer_.data(), size);
  }

  // Reads what is left, so that both hashes cover everything.
  Result<void> drain() {
    for (;;) {
      SKIFF_TRY(const auto bytes, read());
      if (bytes.empty()) break;
    }
    for (;;) {
      SKIFF_TRY(const auto bytes, next());
      if (bytes.empty()) return {};
    }
  }

  std::string compressed_digest() { return compressed_hash_.finish(); }
  std::string tar_digest() { return tar_hash_.finish(); }

 private:
  Result<std::span<const char>> next() {
    auto bytes = source_();
    if (bytes) {
      compressed_bytes_ += bytes->size();
      compressed_hash_.update({bytes->data(), bytes->size()});
    }
    return bytes;
  }

  static la_ssize_t read_callback(archive* a, void* self, const void** out) {
    auto* me = static_cast<Decompressor*>(self);
    auto bytes = me->next();
    if (!bytes) {
      me->error_ = bytes.error();
      archive_set_error(a, EIO, "%s", bytes.error().message.c_str());
      return ARCHIVE_FATAL;
    }
    *out = bytes->data();
    return static_cast<la_ssize_t>(bytes->size());
  }

  Error failure() {
    if (error_) return *error_;
    return archive_error(reader_.get(), "failed to unpack the layer");
  }

  const ByteSource& source_;
  const UnpackLimits& limits_;
  ArchiveReader reader_;
  std::vector<char> buffer_ = std::vector<char>(128U << 10U);
  std::uint64_t compressed_bytes_ = 0, uncompressed_bytes_ = 0;
  Sha256 compressed_hash_, tar_hash_;
  bool ended_ = false;
  std::optional<Error> error_;
};

// Extracts the entries of the tar stream.
class LayerWriter {
 public:
  LayerWriter(Decompressor& decompressor, Extractor& out, const UnpackLimits& limits)
      : decompressor_(decompressor), out_(out), limits_(limits), tar_(archive_read_new()) {
    archive_read_support_format_tar(tar_.get());
    archive_read_support_format_empty(tar_.get());
  }

  Result<std::uint64_t> run() {
    if (archive_read_open(tar_.get(), this, nullptr, &LayerWriter::read_callback, nullptr) !=
        ARCHIVE_OK) {
      return failure();
    }
    for (std::uint64_t count = 0;; ++count) {
      archive_entry* entry = nullptr;
      const int got = archive_read_next_header(tar_.get(), &entry);
      if (got == ARCHIVE_EOF) break;
      if (got < ARCHIVE_WARN) return failure();
      if (count >= limits_.layer_entries) {
        return limit_error(fmt::format("has more than {} entries", limits_.layer_entries));
      }
      SKIFF_CHECK(extract_entry(entry));
    }
    SKIFF_CHECK(out_.finish());
    return size_;
  }

 private:
  static la_ssize_t read_callback(archive* a, void* self, const void** out) {
    auto* me = static_cast<LayerWriter*>(self);
    auto bytes = me->decompressor_.read();
    if (!bytes) {
      me->error_ = bytes.error();
      archive_set_error(a, EIO, "%s", bytes.error().message.c_str());
      return ARCHIVE_FATAL;
    }
    // Some tools, such as umoci, do not pad the last file to a whole block.
    static constexpr char kPadding[kTarBlock] = {};
    const std::size_t missing = (kTarBlock - me->offset_ % kTarBlock) % kTarBlock;
    if (bytes->empty()) *bytes = {kPadding, missing};
    me->offset_ += bytes->size();
    *out = bytes->data();
    return static_cast<la_ssize_t>(bytes->size());
  }

  Error failure() {
    if (error_) return *error_;
    return archive_error(tar_.get(), "failed to read the layer");
  }

  static FileMeta meta_of(archive_entry* entry) {
    FileMeta meta;
    meta.mode = archive_entry_perm(entry);
    meta.uid = static_cast<std::uint32_t>(archive_entry_uid(entry));
    meta.gid = static_cast<std::uint32_t>(archive_entry_gid(entry));
    meta.modified = {archive_entry_mtime(entry), archive_entry_mtime_nsec(entry)};
    archive_entry_xattr_reset(entry);
    const char* name = nullptr;
    const void* value = nullptr;
    std::size_t size = 0;
    while (archive_entry_xattr_next(entry, &name, &value, &size) == ARCHIVE_OK) {
      meta.xattrs.emplace_back(name, std::string(static_cast<const char*>(value), size));
    }
    return meta;
  }

  Result<void> extract_entry(archive_entry* entry) {
    SKIFF_TRY(const auto path, clean_path(entry_name(entry), limits_.path_bytes));
    // As in other runtimes, the root always belongs to root and has mode 0755.
    if (path.empty()) return {};
    const auto [parent, name] = split_path(path);
    if (name == kOpaque) return out_.make_opaque(parent);
    if (name.starts_with(kAufs)) return {};
    if (name.starts_with(kWhiteout)) {
      const auto hidden = name.substr(kWhiteout.size());
      if (hidden.empty() || hidden == "." || hidden == "..") {
        return Error{Code::invalid, fmt::format("unsafe path in the image: \"{}\"", path)};
      }
      return out_.add_whiteout(parent.empty() ? hidden : parent + "/" + hidden);
    }
    const FileMeta meta = meta_of(entry);
    if (const char* target = entry_hard_link(entry); target != nullptr) {
      SKIFF_TRY(const auto clean, clean_path(target, limits_.path_bytes));
      return out_.add_hard_link(path, clean, meta);
    }
    switch (archive_entry_filetype(entry)) {
      case AE_IFDIR:
        return out_.add_directory(path, meta);
      case AE_IFREG:
        return extract_file(entry, path, meta);
      case AE_IFLNK:
        return out_.add_symlink(path, entry_symlink(entry), meta);
      case AE_IFIFO:
        return out_.add_fifo(path, meta);
      case AE_IFCHR:
        return out_.add_device(path, archive_entry_rdev(entry), meta);
      default:
        return {};  // block devices and sockets
    }
  }

  Result<void> extract_file(archive_entry* entry, const std::string& path, const FileMeta& meta) {
    const auto declared =
        static_cast<std::uint64_t>(std::max<la_int64_t>(0, archive_entry_size(entry)));
    if (declared > limits_.layer_bytes || size_ + declared > limits_.layer_bytes) {
      return limit_error(fmt::format("holds more than {} bytes", limits_.layer_bytes));
    }
    size_ += declared;
    return out_.add_file(path, meta, [&](int fd) { return copy(fd, declared); });
  }

  Result<void> copy(int fd, std::uint64_t declared) {
    for (;;) {
      const void* data = nullptr;
      std::size_t size = 0;
      la_int64_t offset = 0;
      const int got = archive_read_data_block(tar_.get(), &data, &size, &offset);
      if (got == ARCHIVE_EOF) break;
      if (got < ARCHIVE_WARN) return failure();
      const auto* bytes = static_cast<const char*>(data);
      while (size > 0) {
        const ssize_t n = ::pwrite(fd, bytes, size, offset);
        if (n < 0 && errno == EINTR) continue;
        if (n < 0) return errno_error(errno, "unpacking: writing a file");
        bytes += n;
        size -= static_cast<std::size_t>(n);
        offset += n;
      }
    }
    // A sparse file may end in a hole.
    if (::ftruncate(fd, static_cast<off_t>(declared)) != 0) {
      return errno_error(errno, "unpacking: sizing a file");
    }
    return {};
  }

  Decompressor& decompressor_;
  Extractor& out_;
  const UnpackLimits& limits_;
  ArchiveReader tar_;
  std::uint64_t size_ = 0;
  std::uint64_t offset_ = 0;  // in the tar stream
  std::optional<Error> error_;
};

}  // namespace

ByteSource read_from(int fd) {
  return [fd, buffer = std::vector<char>(256U << 10U)]() mutable -> Result<std::span<const char>> {
    for (;;) {
      const ssize_t n = ::read(fd, buffer.data(), buffer.size());
      if (n >= 0) return std::span<const char>(buffer.data(), static_cast<std::size_t>(n));
      if (errno != EINTR) return errno_error(errno, "failed to read the layer");
    }
  };
}

Result<UnpackedLayer> unpack_layer(const ByteSource& source, const std::string& directory,
                                   const UnpackLimits& limits) {
  SKIFF_TRY(auto out, Extractor::open(directory));
  Decompressor decompressor(source, limits);
  SKIFF_CHECK(decompressor.open());
  UnpackedLayer layer;
  {
    LayerWriter writer(decompressor, out, limits);
    SKIFF_TRY(layer.size, writer.run());
  }
  SKIFF_CHECK(decompressor.drain());
  layer.digest = decompressor.compressed_digest();
  layer.diff_id = decompressor.tar_digest();
  return layer;
}

}  // namespace skiff::runtime
