#include "image/gzip.hpp"

#include <libdeflate.h>

namespace skiff::runtime {
namespace {

constexpr std::size_t kGzipTrailerBytes = 8;

Error gzip_error(std::string_view cause) {
  return invalid("failed to unpack the layer: gzip: " + std::string(cause));
}

}  // namespace

GzipReader::GzipReader(ByteSource source) : source_(std::move(source)) {
  constexpr int kOnlyGzip = 16;
  const int status = inflateInit2(&stream_, MAX_WBITS + kOnlyGzip);
  SKIFF_ENSURE(status == Z_OK, "failed to initialize zlib");
}

GzipReader::~GzipReader() { inflateEnd(&stream_); }

Result<std::span<const char>> GzipReader::read() {
  for (;;) {
    if (stream_.avail_in == 0) {
      SKIFF_TRY(const auto input, source_());
      if (input.empty() && in_member_) return gzip_error("unexpected end");
      if (input.empty()) return input;
      stream_.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(input.data()));  // NOLINT
      stream_.avail_in = static_cast<uInt>(input.size());
    }
    SKIFF_TRY(const std::size_t size, inflate_some());
    if (size != 0) return std::span<const char>(buffer_.data(), size);
  }
}

Result<std::size_t> GzipReader::inflate_some() {
  if (!std::exchange(in_member_, true)) {
    inflateReset(&stream_);
    inflateGetHeader(&stream_, &header_);
    crc_ = 0;
  }
  // zlib checks the header. libdeflate computes the content's checksum several times as fast.
  const bool in_header = header_.done == 0;
  inflateValidate(&stream_, in_header ? 1 : 0);
  stream_.next_out = reinterpret_cast<Bytef*>(buffer_.data());
  stream_.avail_out = static_cast<uInt>(buffer_.size());
  const Bytef* const start = stream_.next_in;
  const int status = inflate(&stream_, in_header ? Z_BLOCK : Z_NO_FLUSH);
  if (status != Z_OK && status != Z_STREAM_END) {
    return gzip_error(stream_.msg != nullptr ? stream_.msg : "corrupt data");
  }
  const auto taken = static_cast<std::size_t>(stream_.next_in - start);
  last_input_.append(start + (taken - std::min(taken, kGzipTrailerBytes)), start + taken);
  last_input_.erase(0, last_input_.size() - std::min(last_input_.size(), kGzipTrailerBytes));
  const std::size_t size = buffer_.size() - stream_.avail_out;
  crc_ = libdeflate_crc32(crc_, buffer_.data(), size);
  if (status == Z_STREAM_END) {
    in_member_ = false;
    SKIFF_CHECK(check_trailer());
  }
  return size;
}

// It has the checksum and the size, in little-endian order.
Result<void> GzipReader::check_trailer() const {
  const std::uint64_t fields = crc_ | std::uint64_t{stream_.total_out} << 32U;
  std::string expected;
  for (unsigned shift = 0; shift < 64; shift += 8) expected += static_cast<char>(fields >> shift);
  if (last_input_ != expected) return gzip_error("invalid checksum");
  return {};
}

}  // namespace skiff::runtime
