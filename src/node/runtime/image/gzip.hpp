// Decompresses gzip (RFC 1952) as Go's compress/gzip does. libarchive checks neither the checksums
// nor what follows the last member.
#pragma once

#include <zlib.h>

#include <span>
#include <string>
#include <vector>

#include "image/layer.hpp"

namespace skiff::runtime {

inline constexpr std::string_view kGzipMagic = "\x1f\x8b\x08";

class GzipReader {
 public:
  explicit GzipReader(ByteSource source);
  GzipReader(const GzipReader&) = delete;
  GzipReader& operator=(const GzipReader&) = delete;
  ~GzipReader();

  // A ByteSource for the content of all members. Fails with invalid, or as `source` does. Blocks.
  Result<std::span<const char>> read();

 private:
  Result<std::size_t> inflate_some();
  Result<void> check_trailer() const;

  ByteSource source_;
  z_stream stream_{};
  gz_header header_{};
  bool in_member_ = false;
  std::uint32_t crc_ = 0;  // of the member's content so far
  std::string last_input_;
  std::vector<char> buffer_ = std::vector<char>(256U << 10U);
};

}  // namespace skiff::runtime
