// Writes protobuf messages field by field (the wire format of protobuf's "Encoding" page).
// protozero's writer appends byte by byte, and drops empty messages, which Kubernetes distinguishes
// from absent ones (`emptyDir: {}`).
#pragma once

#include <cstdint>
#include <cstring>
#include <protozero/varint.hpp>
#include <string>
#include <string_view>
#include <utility>

namespace skiff::apiserver::protobuf {

class Writer {
 public:
  void integer(std::uint32_t number, std::uint64_t value) { pair(number << 3U, value); }
  void real(std::uint32_t number, double value) {
    size_ += varint(reserve(kMaxVarint), number << 3U | 1U);
    raw({reinterpret_cast<const char*>(&value), sizeof value});  // every target is little-endian
  }
  void bytes(std::uint32_t number, std::string_view value) {
    head(number, value.size());
    raw(value);
  }
  // A nested message, written by `fill`. Most are short enough for a length of one byte. The others
  // are moved while they are in the CPU's cache, which costs less than a pass to measure them.
  template <class Fill>
  void message(std::uint32_t number, Fill fill) {
    head(number, 0);
    const std::size_t start = size_;
    fill();
    set_length(start);
  }
  // Writes the header of a message whose `size` bytes the caller sends separately.
  [[gnu::always_inline]] void head(std::uint32_t number, std::size_t size) {
    pair(number << 3U | 2U, size);
  }
  [[gnu::always_inline]] void raw(std::string_view text) {
    size_ += text.copy(reserve(text.size()), text.size());
  }

  std::size_t size() const noexcept { return size_; }
  // Returns the bytes written since the last call. Not inside message().
  std::string take() { return buffer_.substr(0, std::exchange(size_, 0)); }

 private:
  static constexpr std::size_t kMaxVarint = protozero::max_varint_length;

  static std::size_t varint(char* at, std::uint64_t value) noexcept {
    return static_cast<std::size_t>(protozero::add_varint_to_buffer(at, value));
  }
  [[gnu::always_inline]] char* reserve(std::size_t more) {
    constexpr std::size_t kMinGrowth = 4096;
    if (buffer_.size() - size_ < more) [[unlikely]]
      buffer_.resize(size_ + more + kMinGrowth);
    return buffer_.data() + size_;
  }
  [[gnu::always_inline]] void pair(std::uint32_t tag, std::uint64_t value) {
    char* const at = reserve(2 * kMaxVarint);
    const std::size_t tag_size = varint(at, tag);
    size_ += tag_size + varint(at + tag_size, value);
  }
  void set_length(std::size_t start) {
    const std::size_t length = size_ - start;
    if (length > 127) {
      const auto more = static_cast<std::size_t>(protozero::length_of_varint(length) - 1);
      char* const body = reserve(more) - length;
      std::memmove(body + more, body, length);
      size_ += more;
    }
    varint(buffer_.data() + start - 1, length);
  }

  std::string buffer_;
  std::size_t size_ = 0;  // of its used part
};

}  // namespace skiff::apiserver::protobuf
