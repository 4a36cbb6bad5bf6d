#include "image/layer.hpp"

#include <archive.h>
#include <archive_entry.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>

#include "image/archive.hpp"
#include "image/digest.hpp"
#include "image/extract.hpp"
#include "image/gzip.hpp"
#include "image/path_walk.hpp"
#include "image/tar.hpp"

namespace skiff::runtime {
namespace {

constexpr std::uint64_t kRatioCheckMinBytes = 64ULL << 20U;
constexpr std::string_view kWhiteout = ".wh.";
constexpr std::string_view kOpaque = ".wh..wh..opq";
constexpr std::string_view kAufs = ".wh..wh.";  // aufs's own bookkeeping: not content

Error limit_error(std::string_view what) {
  return {Code::too_large, fmt::format("the image layer {}: it is corrupt or malicious", what)};
}

// Decompresses a layer blob into a tar stream, which it hashes, and counts the bytes of both.
class Decompressor {
 public:
  Decompressor(const ByteSource& source, const UnpackLimits& limits)
      : source_(source), limits_(limits), reader_(archive_read_new()) {}

  Result<void> open() {
    while (start_.size() < kGzipMagic.size()) {
      SKIFF_TRY(const auto bytes, source_());
      if (bytes.empty()) break;
      start_.append(bytes.data(), bytes.size());
    }
    if (start_.starts_with(kGzipMagic)) {
      gzip_.emplace([this] { return next(); });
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
    SKIFF_TRY(const auto bytes, gzip_ ? gzip_->read() : read_other_format());
    ended_ = bytes.empty();
    uncompressed_bytes_ += bytes.size();
    if (uncompressed_bytes_ > limits_.layer_bytes) {
      return limit_error(fmt::format("unpacks to more than {} bytes", limits_.layer_bytes));
    }
    if (uncompressed_bytes_ > kRatioCheckMinBytes &&
        uncompressed_bytes_ / limits_.ratio > compressed_bytes_) {
      return limit_error(fmt::format("unpacks to more than {} times its size", limits_.ratio));
    }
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
    const bool is_first = compressed_bytes_ == 0;
    SKIFF_TRY(const auto bytes, is_first ? std::span<const char>(start_) : source_());
    compressed_bytes_ += bytes.size();
    return bytes;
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
  const UnpackLimits& limits_;
  std::string start_;  // what open() has read from `source_`
  std::optional<GzipReader> gzip_;
  ArchiveReader reader_;  // for the other formats
  std::uint64_t compressed_bytes_ = 0, uncompressed_bytes_ = 0;
  Sha256 tar_hash_;
  bool ended_ = false;
  std::optional<Error> error_;
};

// Extracts the entries of the tar stream.
class LayerWriter {
 public:
  LayerWriter(Decompressor& decompressor, Extractor& out, const UnpackLimits& limits)
      : out_(out), limits_(limits), tar_([&decompressor] { return decompressor.read(); }) {}

  Result<std::uint64_t> run() {
    for (std::uint64_t count = 0;; ++count) {
      SKIFF_TRY(const std::optional<TarEntry> entry, tar_.next());
      if (!entry) break;
      if (count >= limits_.layer_entries) {
        return limit_error(fmt::format("has more than {} entries", limits_.layer_entries));
      }
      SKIFF_CHECK(extract_entry(*entry));
    }
    SKIFF_CHECK(out_.finish());
    return size_;
  }

 private:
  Result<void> extract_entry(const TarEntry& entry) {
    SKIFF_TRY(const auto path, clean_path(entry.name, limits_.path_bytes));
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
    const auto declared = static_cast<std::uint64_t>(entry.size);
    if (declared > limits_.layer_bytes || size_ + declared > limits_.layer_bytes) {
      return limit_error(fmt::format("holds more than {} bytes", limits_.layer_bytes));
    }
    size_ += declared;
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
  const UnpackLimits& limits_;
  TarReader tar_;
  std::uint64_t size_ = 0;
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
  layer.diff_id = decompressor.tar_digest();
  return layer;
}

}  // namespace skiff::runtime
