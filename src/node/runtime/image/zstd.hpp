// Decompresses Zstandard (RFC 8878). libarchive refuses windows above 128 MiB, which containerd
// accepts.
#pragma once

#include <zstd.h>

#include <memory>
#include <span>
#include <string_view>
#include <vector>

#include "image/layer.hpp"

namespace skiff::runtime {

inline constexpr std::size_t kZstdMagicBytes = 4;

// Whether `bytes` begin with a frame, which may be a skippable one.
bool is_zstd(std::string_view bytes);

class ZstdReader {
 public:
  explicit ZstdReader(ByteSource source);

  // A ByteSource for the content of all frames. Fails with invalid, or as `source` does. Blocks.
  Result<std::span<const char>> read();

 private:
  ByteSource source_;
  std::unique_ptr<ZSTD_DCtx, std::size_t (*)(ZSTD_DCtx*)> context_;
  ZSTD_inBuffer input_{};
  bool in_frame_ = false;
  bool may_have_output_ = false;  // without further input
  std::vector<char> buffer_ = std::vector<char>(256U << 10U);
};

}  // namespace skiff::runtime
