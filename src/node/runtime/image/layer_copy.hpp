// Keeps the bytes of an imported layer, which no registry could send again, for a later repair.
#pragma once

#include <zstd.h>

#include <memory>
#include <vector>

#include "image/layer.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::runtime {

// For the file system of `path`. Blocks.
bool has_room_for_copies(const std::string& path);

// A copy never makes an import fail: it is abandoned if the disk is nearly full. Blocks.
class LayerCopy {
 public:
  // `staging` is a directory on the file system of the copy. `source` outlives this.
  LayerCopy(const ByteSource& source, const std::string& staging);
  LayerCopy(const LayerCopy&) = delete;
  LayerCopy& operator=(const LayerCopy&) = delete;
  ~LayerCopy() { discard(); }

  // A ByteSource for the unchanged bytes.
  Result<std::span<const char>> read();
  // Reads the rest, and gives the copy its name. A plain tar file has been compressed.
  Result<void> commit(const std::string& path);

 private:
  Result<void> append(std::span<const char> bytes);
  void discard();

  const ByteSource& source_;
  std::string temporary_;
  UniqueFd file_;
  Result<void> written_;
  bool has_begun_ = false;
  bool has_ended_ = false;
  std::unique_ptr<ZSTD_CCtx, std::size_t (*)(ZSTD_CCtx*)> compressor_{nullptr, ZSTD_freeCCtx};
  std::vector<char> buffer_;
};

}  // namespace skiff::runtime
