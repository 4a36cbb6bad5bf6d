#include "image/zstd.hpp"

namespace skiff::runtime {
namespace {

Error zstd_error(std::string_view cause) {
  return invalid("failed to decompress: zstd: " + std::string(cause));
}

}  // namespace

bool is_zstd(std::string_view bytes) {
  if (bytes.size() < kZstdMagicBytes) return false;
  std::uint32_t magic = 0;
  for (std::size_t i = kZstdMagicBytes; i-- > 0;)
    magic = magic << 8U | static_cast<std::uint8_t>(bytes[i]);
  return magic == ZSTD_MAGICNUMBER ||
         (magic & ZSTD_MAGIC_SKIPPABLE_MASK) == ZSTD_MAGIC_SKIPPABLE_START;
}

ZstdReader::ZstdReader(ByteSource source)
    : source_(std::move(source)), context_(ZSTD_createDCtx(), ZSTD_freeDCtx) {
  SKIFF_ENSURE(context_ != nullptr, "failed to initialize zstd");
  // 1 GiB, the most on 32-bit systems. Memory is used only as the window fills.
  constexpr int kMaxWindowLog = 30;
  ZSTD_DCtx_setParameter(context_.get(), ZSTD_d_windowLogMax, kMaxWindowLog);
}

Result<std::span<const char>> ZstdReader::read() {
  for (;;) {
    if (input_.pos == input_.size && !may_have_output_) {
      SKIFF_TRY(const auto input, source_());
      if (input.empty() && in_frame_) return zstd_error("unexpected end");
      if (input.empty()) return input;
      input_ = {input.data(), input.size(), 0};
    }
    ZSTD_outBuffer output{buffer_.data(), buffer_.size(), 0};
    const std::size_t status = ZSTD_decompressStream(context_.get(), &output, &input_);
    if (ZSTD_isError(status) != 0) return zstd_error(ZSTD_getErrorName(status));
    in_frame_ = status != 0;
    may_have_output_ = in_frame_ && output.pos == output.size;
    if (output.pos != 0) return std::span<const char>(buffer_.data(), output.pos);
  }
}

}  // namespace skiff::runtime
