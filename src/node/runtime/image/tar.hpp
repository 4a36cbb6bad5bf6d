// Reads a tar stream as Go's archive/tar does, so that a layer has the files that other runtimes
// and image scanners see in it. libarchive skips damaged headers, and finds other entries in some
// archives. Formats: V7, ustar, star, GNU, and pax with GNU's sparse files. Blocks.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "image/extract.hpp"
#include "image/layer.hpp"

namespace skiff::runtime {

// The values are those in a header. Others occur too.
enum class TarType : char {
  file = '0',
  hard_link = '1',
  symlink = '2',
  character_device = '3',
  block_device = '4',
  directory = '5',
  fifo = '6',
};

struct TarEntry {
  TarType type = TarType::file;
  std::string name, link_target;
  FileMeta meta;          // a time that cannot be set on a file is 0
  std::int64_t size = 0;  // of a file, with its holes
  dev_t device = 0;
};

// Errors are invalid, or those of the source.
class TarReader {
 public:
  explicit TarReader(ByteSource source) : source_(std::move(source)) {}

  // Skips the rest of the current entry. Returns nullopt at the end.
  Result<std::optional<TarEntry>> next();

  struct Chunk {
    std::int64_t offset = 0;      // in the file
    std::span<const char> bytes;  // valid until the next call; empty at the end of the file
  };
  Result<Chunk> read();

 private:
  using Records = std::map<std::string, std::string, std::less<>>;
  struct Extent {
    std::int64_t offset = 0, size = 0;
  };

  Result<std::span<const char>> take(std::int64_t limit);  // empty only at the end of the source
  Result<std::string> take_up_to(std::int64_t size);       // shorter only there
  Result<std::string> take_content(std::int64_t size);
  Result<std::optional<TarEntry>> next_header();
  Result<void> begin_content(const TarEntry& entry);
  Result<std::string> read_sparse_map();
  Result<void> apply_sparse_records(Records& records, TarEntry& entry);

  ByteSource source_;
  std::span<const char> input_;
  std::int64_t content_left_ = 0, padding_ = 0;  // of the current entry in the stream
  std::vector<Extent> extents_;                  // where the rest of it belongs, the last first
};

}  // namespace skiff::runtime
