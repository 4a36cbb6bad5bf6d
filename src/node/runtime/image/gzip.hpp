// Decompresses gzip (RFC 1952) as Go's compress/gzip does. libarchive checks neither the checksums
// nor what follows the last member.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "image/inflater.hpp"
#include "image/layer.hpp"

namespace skiff::runtime {

inline constexpr std::string_view kGzipMagic = "\x1f\x8b\x08";

class GzipReader {
 public:
  explicit GzipReader(ByteSource source, std::unique_ptr<Inflater> inflater = make_inflater())
      : source_(std::move(source)), inflater_(std::move(inflater)) {}

  // A ByteSource for the content of all members. Fails with invalid, or as `source` does. Blocks.
  Result<std::span<const char>> read();

 private:
  Result<bool> has_input();
  Result<std::string> take(std::size_t count);
  Result<std::string> take_string();
  Result<void> read_header();
  Result<std::size_t> inflate_some();

  ByteSource source_;
  std::unique_ptr<Inflater> inflater_;
  std::span<const char> input_;
  bool in_member_ = false;
  std::uint32_t crc_ = 0, size_ = 0;  // of the member's content so far
  std::vector<char> buffer_ = std::vector<char>(256U << 10U);
};

}  // namespace skiff::runtime
