// Writes protobuf messages field by field (the wire format of protobuf's "Encoding" page).
#pragma once

#include <cstdint>
#include <cstring>
#include <string>
#include <string_view>

namespace skiff::apiserver::protobuf {

class Writer {
 public:
  void integer(std::uint32_t number, std::uint64_t value) {
    varint(std::uint64_t{number} << 3U);
    varint(value);
  }
  void real(std::uint32_t number, double value) {
    varint(std::uint64_t{number} << 3U | 1U);
    std::uint64_t bits = 0;
    std::memcpy(&bits, &value, sizeof bits);
    for (unsigned shift = 0; shift < 64; shift += 8) out_ += static_cast<char>(bits >> shift);
  }
  void bytes(std::uint32_t number, std::string_view value) {
    varint(std::uint64_t{number} << 3U | 2U);
    varint(value.size());
    out_ += value;
  }
  // Writes a nested message, whose content `fill` writes.
  template <class Fill>
  void message(std::uint32_t number, Fill fill) {
    varint(std::uint64_t{number} << 3U | 2U);
    const std::size_t at = out_.size();
    out_ += '\0';  // most are short: one byte holds their length
    fill();
    const std::size_t size = out_.size() - at - 1;
    const std::size_t longer = length_of(size) - 1;
    if (longer > 0) out_.insert(at, longer, '\0');
    put(out_.data() + at, size);
  }
  // Writes the header of a message whose `size` bytes the caller sends separately.
  void head(std::uint32_t number, std::size_t size) {
    varint(std::uint64_t{number} << 3U | 2U);
    varint(size);
  }

  std::size_t size() const noexcept { return out_.size(); }
  std::string take() { return std::move(out_); }

 private:
  static std::size_t length_of(std::uint64_t value) {
    std::size_t n = 1;
    for (; value >= 0x80; value >>= 7U) ++n;
    return n;
  }
  static void put(char* at, std::uint64_t value) {
    for (; value >= 0x80; value >>= 7U) *at++ = static_cast<char>(value | 0x80U);
    *at = static_cast<char>(value);
  }
  void varint(std::uint64_t value) {
    const std::size_t at = out_.size();
    out_.resize(at + length_of(value));
    put(out_.data() + at, value);
  }

  std::string out_;
};

}  // namespace skiff::apiserver::protobuf
