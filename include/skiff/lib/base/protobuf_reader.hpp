// Reads the protobuf wire format from untrusted input, using protozero. Never throws; not
// thread-safe.
#pragma once

#include <cstdint>
#include <string_view>

#include "skiff/lib/base/result.hpp"

namespace skiff {

// Errors are bad_request; the reader must not be used after one.
class ProtobufReader {
 public:
  // The content of a group is skipped.
  enum class Wire : std::uint8_t { varint = 0, fixed64 = 1, bytes = 2, group = 3, fixed32 = 5 };
  struct Token {
    std::uint32_t number = 0;
    Wire wire = Wire::varint;
    std::uint64_t integer = 0;  // unless Wire::bytes
    std::string_view bytes;     // points into the input
  };

  // `bytes` must outlive the reader and its tokens.
  explicit ProtobufReader(std::string_view bytes) : rest_(bytes) {}
  bool done() const noexcept { return rest_.empty(); }
  // The next field of a message.
  Result<Token> next();
  // The next element of a packed field.
  Result<std::uint64_t> varint();

 private:
  std::string_view rest_;
};

}  // namespace skiff
