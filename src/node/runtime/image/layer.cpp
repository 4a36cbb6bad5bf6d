#include "image/layer.hpp"

#include <archive.h>
#include <archive_entry.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>

#include "image/archive.hpp"
#include "image/digest.hpp"
#include "image/disk_space.hpp"
#include "image/extract.hpp"
#include "image/gzip.hpp"
#include "image/layer_stack.hpp"
#include "image/path_walk.hpp"
#include "image/tar.hpp"
#include "image/zstd.hpp"

namespace skiff::runtime {
namespace {

constexpr std::string_view kOpaque = ".wh..wh..opq";
constexpr std::string_view kAufs = ".wh..wh.";  // aufs's own bookkeeping: not content

// Ends the unpacking of a layer before it fills the disk.
class LayerSpace {
 public:
  LayerSpace(int directory, const UnpackLimits& limits)
      : directory_(directory), total_(std::min(limits.layer_bytes, usable_disk_bytes(directory))) {}

  // Holes count too, because the layer's checksum reads them.
  Result<void> add_file(std::uint64_t size) {
    if (size > total_ - file_bytes_) return exceeds_disk(file_bytes_ + size, total_);
    file_bytes_ += size;
    return {};
  }

  // Bytes of the tar stream. Other layers and programs fill the disk meanwhile.
  Result<void> add_stream(std::uint64_t size) {
    stream_bytes_ += size;
    if (stream_bytes_ > total_) return exceeds_disk(stream_bytes_, total_);
    if (usable_disk_bytes(directory_) >= size) return {};
    return exceeds_disk(stream_bytes_, stream_bytes_ - size);
  }

  std::uint64_t file_bytes() const { return file_bytes_; }

 private:
  int directory_;
  std::uint64_t total_;
  std::uint64_t file_bytes_ = 0, stream_bytes_ = 0;
};

// Decompresses a layer blob into a tar stream, which it hashes.
class Decompressor {
 public:
  Decompressor(const ByteSource& source, LayerSpace& space)
      : source_(source), space_(space), reader_(archive_read_new()) {}

  Result<void> open() {
    while (start_.size() < std::max(kGzipMagic.size(), kZstdMagicBytes)) {
      SKIFF_TRY(const auto bytes, source_());
      if (bytes.empty()) break;
      start_.append(bytes.data(), bytes.size());
    }
    if (start_.starts_with(kGzipMagic)) {
      gzip_.emplace([this] { return next(); });
      return {};
    }
    if (is_zstd(start_)) {
      zstd_.emplace([this] { return next(); });
      return {};
    }
    add_filters(reader_.get());
    archive_read_support_format_raw(reader_.get());
    archive_read_support_format_empty(reader_.get());
    if (archive_read_open(reader_.get(), this, nullptr, &Decompressor::read_callback, nullptr) !=
        ARCHIVE_OK) {
      return failure();
    }
    archive_entry* entry = nullptr;
    const int got = archive_read_next_header(reader_.get(), &entry);
    ended_ = got == ARCHIVE_EOF;
    if (got < ARCHIVE_WARN) return failure();
    return {};
  }

  // Empty at the end.
  Result<std::span<const char>> read() {
    if (ended_) return std::span<const char>{};
    SKIFF_TRY(const auto bytes, gzip_   ? gzip_->read()
                                : zstd_ ? zstd_->read()
                                        : read_other_format());
    ended_ = bytes.empty();
    SKIFF_CHECK(space_.add_stream(bytes.size()));
    tar_hash_.update({bytes.data(), bytes.size()});
    return bytes;
  }

  // Reads what is left, so that hashes of the tar and of the blob cover everything.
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

  std::string tar_digest() { return tar_hash_.finish(); }

 private:
  Result<std::span<const char>> next() {
    if (std::exchange(is_started_, true)) return source_();
    return std::span<const char>(start_);
  }

  Result<std::span<const char>> read_other_format() {
    const void* data = nullptr;
    std::size_t size = 0;
    la_int64_t offset = 0;
    const int got = archive_read_data_block(reader_.get(), &data, &size, &offset);
    if (got == ARCHIVE_EOF) return std::span<const char>();
    if (got != ARCHIVE_OK) return failure();
    return std::span<const char>(static_cast<const char*>(data), size);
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
  LayerSpace& space_;
  std::string start_;  // what open() has read from `source_`
  bool is_started_ = false;
  std::optional<GzipReader> gzip_;
  std::optional<ZstdReader> zstd_;
  ArchiveReader reader_;  // for the other formats
  Sha256 tar_hash_;
  bool ended_ = false;
  std::optional<Error> error_;
};

// Extracts the entries of the tar stream.
class LayerWriter {
 public:
  LayerWriter(Decompressor& decompressor, Extractor& out, LayerSpace& space,
              const UnpackLimits& limits)
      : out_(out),
        space_(space),
        limits_(limits),
        tar_([&decompressor] { return decompressor.read(); }) {}

  Result<void> run() {
    for (;;) {
      SKIFF_TRY(const std::optional<TarEntry> entry, tar_.next());
      if (!entry) return out_.finish();
      SKIFF_CHECK(extract_entry(*entry));
    }
  }

 private:
  Result<void> extract_entry(const TarEntry& entry) {
    SKIFF_TRY(const auto path, clean_path(entry.name, limits_.path_bytes));
    // As in other runtimes, the root always belongs to root and has mode 0755.
    if (path.empty()) return {};
    const auto [parent, name] = split_path(path);
    if (name == kOpaque) return out_.make_opaque(parent);
    if (name.starts_with(kAufs)) return {};
    if (name.starts_with(kWhiteoutPrefix)) {
      const auto hidden = name.substr(kWhiteoutPrefix.size());
      if (hidden.empty() || hidden == "." || hidden == "..") {
        return Error{Code::invalid, fmt::format("unsafe path in the image: \"{}\"", path)};
      }
      return out_.add_whiteout(parent.empty() ? hidden : parent + "/" + hidden);
    }
    switch (entry.type) {
      case TarType::hard_link: {
        SKIFF_TRY(const auto target, clean_path(entry.link_target, limits_.path_bytes));
        return out_.add_hard_link(path, target, entry.meta);
      }
      case TarType::directory:
        return out_.add_directory(path, entry.meta);
      case TarType::file:
        return extract_file(entry, path);
      case TarType::symlink:
        return out_.add_symlink(path, entry.link_target, entry.meta);
      case TarType::fifo:
        return out_.add_fifo(path, entry.meta);
      case TarType::character_device:
        return out_.add_device(path, entry.device, entry.meta);
      case TarType::block_device:
        return {};
    }
    return invalid(fmt::format("failed to unpack {}: unhandled tar header type {}", path,
                               static_cast<unsigned char>(entry.type) + 0));
  }

  Result<void> extract_file(const TarEntry& entry, const std::string& path) {
    SKIFF_CHECK(space_.add_file(static_cast<std::uint64_t>(entry.size)));
    return out_.add_file(path, entry.meta, [&](int fd) { return copy(fd, entry.size); });
  }

  Result<void> copy(int fd, std::int64_t size) {
    // The layer is flushed at the end, which is quick if the disk has worked meanwhile.
    constexpr std::int64_t kWritebackBytes = 1 << 20;
    std::int64_t end = 0, submitted = 0;
    for (;;) {
      SKIFF_TRY(TarReader::Chunk chunk, tar_.read());
      if (chunk.bytes.empty()) break;
      for (end = chunk.offset; !chunk.bytes.empty();) {
        const ssize_t n = ::pwrite(fd, chunk.bytes.data(), chunk.bytes.size(), end);
        if (n < 0 && errno == EINTR) continue;
        if (n < 0) return errno_error(errno, "unpacking: writing a file");
        chunk.bytes = chunk.bytes.subspan(static_cast<std::size_t>(n));
        end += n;
      }
      if (const std::int64_t full = end - end % kWritebackBytes; full > submitted) {
        ::sync_file_range(fd, submitted, full - submitted, SYNC_FILE_RANGE_WRITE);
        submitted = full;
      }
    }
    // A sparse file may end in a hole.
    if (end != size && ::ftruncate(fd, size) != 0) {
      return errno_error(errno, "unpacking: sizing a file");
    }
    return {};
  }

  Extractor& out_;
  LayerSpace& space_;
  const UnpackLimits& limits_;
  TarReader tar_;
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
  LayerSpace space(out.root(), limits);
  Decompressor decompressor(source, space);
  SKIFF_CHECK(decompressor.open());
  SKIFF_CHECK(LayerWriter(decompressor, out, space, limits).run());
  SKIFF_CHECK(decompressor.drain());
  return UnpackedLayer{decompressor.tar_digest(), space.file_bytes()};
}

}  // namespace skiff::runtime
