#include "image/layer_copy.hpp"

#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstdlib>

#include "skiff/lib/base/atomic_file.hpp"

namespace skiff::runtime {
namespace {

bool begins_plain_tar(std::span<const char> bytes) {
  constexpr std::size_t kMagicOffset = 257;
  return bytes.size() > kMagicOffset &&
         std::string_view(bytes.data(), bytes.size()).substr(kMagicOffset).starts_with("ustar");
}

}  // namespace

bool has_room_for_copies(const std::string& path) {
  // A little above the kubelet's default for evictions.
  constexpr unsigned kFreePercent = 7;
  struct statvfs disk {};
  return ::statvfs(path.c_str(), &disk) != 0 || disk.f_bavail * 100 >= disk.f_blocks * kFreePercent;
}

LayerCopy::LayerCopy(const ByteSource& source, const std::string& staging)
    : source_(source),
      temporary_(staging + "/copy-XXXXXX"),
      file_(::mkostemp(temporary_.data(), O_CLOEXEC)) {
  if (!file_) written_ = errno_error(errno, "failed to create a file in " + staging);
}

void LayerCopy::discard() {
  if (file_) ::unlink(temporary_.c_str());
  file_.reset();
}

Result<std::span<const char>> LayerCopy::read() {
  if (has_ended_) return std::span<const char>();
  SKIFF_TRY(const std::span<const char> bytes, source_());
  has_ended_ = bytes.empty();
  if (!written_) return bytes;
  written_ = append(bytes);
  if (!written_) discard();  // the layer needs the space
  return bytes;
}

Result<void> LayerCopy::append(std::span<const char> bytes) {
  if (!has_room_for_copies(temporary_)) return unavailable("the disk is nearly full");
  if (!std::exchange(has_begun_, true) && begins_plain_tar(bytes)) {
    compressor_.reset(ZSTD_createCCtx());
    SKIFF_ENSURE(compressor_ != nullptr, "failed to initialize zstd");
    ZSTD_CCtx_setParameter(compressor_.get(), ZSTD_c_compressionLevel, 1);
    buffer_.resize(ZSTD_CStreamOutSize());
  }
  if (!compressor_) return files::write_all(file_.get(), {bytes.data(), bytes.size()}, temporary_);
  ZSTD_inBuffer input{bytes.data(), bytes.size(), 0};
  for (bool more = true; more;) {
    ZSTD_outBuffer output{buffer_.data(), buffer_.size(), 0};
    const std::size_t rest = ZSTD_compressStream2(compressor_.get(), &output, &input,
                                                  has_ended_ ? ZSTD_e_end : ZSTD_e_continue);
    if (ZSTD_isError(rest) != 0) return unavailable(ZSTD_getErrorName(rest));
    SKIFF_CHECK(files::write_all(file_.get(), {buffer_.data(), output.pos}, temporary_));
    more = has_ended_ ? rest != 0 : input.pos < input.size;
  }
  return {};
}

Result<void> LayerCopy::commit(const std::string& path) {
  while (written_ && !has_ended_) SKIFF_CHECK(read());
  SKIFF_CHECK(written_);
  if (::rename(temporary_.c_str(), path.c_str()) != 0)
    return errno_error(errno, "failed to store " + path);
  file_.reset();
  return {};
}

}  // namespace skiff::runtime
