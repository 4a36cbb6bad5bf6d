// The framing of messages in the body of a gRPC request or response.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "skiff/lib/base/result.hpp"

namespace skiff::grpc {

inline constexpr const char* kContentType = "application/grpc";
inline constexpr std::size_t kLengthPrefixBytes = 5;

// Returns a Length-Prefixed-Message, uncompressed.
std::string frame_message(std::string_view message);
// Removes one complete message from `input`; empty if it is incomplete. Fails with bad_request if
// it is compressed or longer than `limit` bytes.
Result<std::optional<std::string>> take_message(std::string& input, std::size_t limit);

}  // namespace skiff::grpc
