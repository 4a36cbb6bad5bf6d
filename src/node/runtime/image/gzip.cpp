#include "image/gzip.hpp"

#include <libdeflate.h>

#include <algorithm>

namespace skiff::runtime {
namespace {

constexpr std::size_t kGzipHeaderBytes = 10, kGzipTrailerBytes = 8;

std::uint64_t gzip_number(std::string_view little_endian) {
  std::uint64_t number = 0;
  for (std::size_t i = little_endian.size(); i-- > 0;)
    number = number << 8U | static_cast<std::uint8_t>(little_endian[i]);
  return number;
}

}  // namespace

Result<std::span<const char>> GzipReader::read() {
  for (;;) {
    if (!in_member_) {
      SKIFF_TRY(const bool has_member, has_input());
      if (!has_member) return input_;
      SKIFF_CHECK(read_header());
      inflater_->start();
      crc_ = size_ = 0;
      in_member_ = true;
    }
    SKIFF_TRY(const std::size_t size, inflate_some());
    if (size != 0) return std::span<const char>(buffer_.data(), size);
  }
}

// False only at the end of the source.
Result<bool> GzipReader::has_input() {
  if (input_.empty()) {
    SKIFF_TRY(input_, source_());
  }
  return !input_.empty();
}

Result<std::string> GzipReader::take(std::size_t count) {
  std::string out;
  while (out.size() < count) {
    SKIFF_TRY(const bool has_more, has_input());
    if (!has_more) return gzip_error("unexpected end");
    const std::size_t size = std::min(count - out.size(), input_.size());
    out.append(input_.data(), size);
    input_ = input_.subspan(size);
  }
  return out;
}

// With its final zero.
Result<std::string> GzipReader::take_string() {
  constexpr std::size_t kMaxBytes = 512;  // as in Go
  for (std::string out; out.size() < kMaxBytes;) {
    SKIFF_TRY(const std::string byte, take(1));
    out += byte;
    if (out.back() == '\0') return out;
  }
  return gzip_error("invalid header");
}

// Go ignores the reserved flags.
Result<void> GzipReader::read_header() {
  constexpr unsigned kHasChecksum = 2, kHasExtra = 4, kHasName = 8, kHasComment = 16;
  SKIFF_TRY(std::string header, take(kGzipHeaderBytes));
  if (!header.starts_with(kGzipMagic)) return gzip_error("invalid header");
  const auto flags = static_cast<std::uint8_t>(header[kGzipMagic.size()]);
  if ((flags & kHasExtra) != 0) {
    SKIFF_TRY(const std::string size, take(2));
    SKIFF_TRY(const std::string extra, take(static_cast<std::size_t>(gzip_number(size))));
    header += size + extra;
  }
  for (const unsigned flag : {kHasName, kHasComment}) {
    if ((flags & flag) == 0) continue;
    SKIFF_TRY(const std::string text, take_string());
    header += text;
  }
  if ((flags & kHasChecksum) == 0) return {};
  SKIFF_TRY(const std::string checksum, take(2));
  if (gzip_number(checksum) != (libdeflate_crc32(0, header.data(), header.size()) & 0xffffU))
    return gzip_error("invalid checksum of the header");
  return {};
}

Result<std::size_t> GzipReader::inflate_some() {
  // The inflater may still have output when the source has ended.
  SKIFF_CHECK(has_input());
  SKIFF_TRY(const Inflater::Step step, inflater_->inflate(input_, buffer_));
  input_ = input_.subspan(step.consumed);
  crc_ = libdeflate_crc32(crc_, buffer_.data(), step.produced);
  size_ += static_cast<std::uint32_t>(step.produced);
  if (step.has_ended) {
    in_member_ = false;
    SKIFF_TRY(const std::string rest, take(kGzipTrailerBytes - step.excess.size()));
    if (gzip_number(step.excess + rest) != (crc_ | std::uint64_t{size_} << 32U))
      return gzip_error("invalid checksum");
  } else if (step.consumed == 0 && step.produced == 0) {
    return gzip_error("unexpected end");
  }
  return step.produced;
}

}  // namespace skiff::runtime
