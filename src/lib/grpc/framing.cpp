#include "framing.hpp"

#include <fmt/format.h>

namespace skiff::grpc {

std::string frame_message(std::string_view message) {
  std::string out(1, '\0');
  for (const int shift : {24, 16, 8, 0}) out += static_cast<char>(message.size() >> shift);
  out += message;
  return out;
}

Result<std::optional<std::string>> take_message(std::string& input, std::size_t limit) {
  if (input.size() < kLengthPrefixBytes) return std::optional<std::string>();
  std::size_t size = 0;
  for (std::size_t i = 1; i < kLengthPrefixBytes; ++i) {
    size = size << 8U | static_cast<unsigned char>(input[i]);
  }
  if (input[0] != '\0' || size > limit) {
    return Error{Code::bad_request, input[0] != '\0'
                                        ? "unexpected compressed message"
                                        : fmt::format("a message is longer than {} bytes", limit)};
  }
  if (input.size() - kLengthPrefixBytes < size) return std::optional<std::string>();
  std::string message = input.substr(kLengthPrefixBytes, size);
  input.erase(0, kLengthPrefixBytes + size);
  return std::optional<std::string>(std::move(message));
}

}  // namespace skiff::grpc
