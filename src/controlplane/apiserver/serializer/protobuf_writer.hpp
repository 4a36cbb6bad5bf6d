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

#include "skiff/lib/http/message.hpp"

namespace skiff::apiserver::protobuf {

class Writer {
 public:
  // From this size on, a value is sent from where it is.
  static constexpr std::size_t kMinSharedBytes = 16 * 1024;

  void integer(std::uint32_t number, std::uint64_t value) { pair(number << 3U, value); }
  void real(std::uint32_t number, double value) {
    size_ += varint(reserve(kMaxVarint), number << 3U | 1U);
    raw({reinterpret_cast<const char*>(&value), sizeof value});  // every target is little-endian
  }
  void bytes(std::uint32_t number, std::string_view value) {
    head(number, value.size());
    raw(value);
  }
  void shared(http::Buffer piece) {
    if (piece.size() < kMinSharedBytes) return raw(piece.bytes());
    shared_bytes_ += piece.size();
    shared_.push_back({size_, std::move(piece)});
  }
  // A nested message, written by `fill`. Most are short enough for a length of one byte. The others
  // are moved while they are in the CPU's cache, which costs less than a pass to measure them.
  template <class Fill>
  void message(std::uint32_t number, Fill fill) {
    head(number, 0);
    const std::size_t start = size_, before = size();
    fill();
    if (const std::size_t length = size() - before; length <= 127) {
      buffer_[start - 1] = static_cast<char>(length);
    } else {
      set_long_length(start, length);
    }
  }
  // Writes the header of a message whose `size` bytes follow.
  [[gnu::always_inline]] void head(std::uint32_t number, std::size_t size) {
    pair(number << 3U | 2U, size);
  }
  [[gnu::always_inline]] void raw(std::string_view text) {
    size_ += text.copy(reserve(text.size()), text.size());
  }

  std::size_t size() const noexcept { return size_ + shared_bytes_; }
  // Overwrites the first four bytes with the number of the others, in big-endian order.
  void set_frame_length() {
    for (unsigned i = 0; i < 4; ++i) buffer_[i] = static_cast<char>((size() - 4) >> (24 - 8 * i));
  }
  // Returns `out` followed by the bytes written since the last call. Not inside message().
  http::Buffers take(http::Buffers out = {}) {
    std::size_t from = 0;
    for (auto& [offset, piece] : shared_) {
      if (from != offset) out.emplace_back(buffer_.substr(from, offset - from));
      out.push_back(std::move(piece));
      from = offset;
    }
    if (from != size_) out.emplace_back(buffer_.substr(from, size_ - from));
    shared_.clear();
    size_ = shared_bytes_ = 0;
    return out;
  }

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
  void set_long_length(std::size_t start, std::size_t length) {
    const auto more = static_cast<std::size_t>(protozero::length_of_varint(length) - 1);
    reserve(more);
    std::memmove(&buffer_[start + more], &buffer_[start], size_ - start);
    size_ += more;
    for (auto it = shared_.rbegin(); it != shared_.rend() && it->first >= start; ++it)
      it->first += more;
    varint(&buffer_[start - 1], length);
  }

  std::string buffer_;
  std::size_t size_ = 0;                                      // of its used part
  std::vector<std::pair<std::size_t, http::Buffer>> shared_;  // by where in `buffer_` they belong
  std::size_t shared_bytes_ = 0;
};

}  // namespace skiff::apiserver::protobuf
