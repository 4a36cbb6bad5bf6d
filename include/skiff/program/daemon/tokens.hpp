// Tells the two kinds of --token apart: join tokens (joining/token.hpp) and pre-shared ones.
#pragma once

#include <string_view>

namespace skiff::daemon {

inline constexpr std::string_view kTokenPrefix = "skiff10::";

// Returns true if `text` has at least 16 characters and is not a generated join token.
inline bool is_shared_token(std::string_view text) {
  constexpr std::size_t kMinLength = 16;
  return text.size() >= kMinLength && !text.starts_with(kTokenPrefix);
}

}  // namespace skiff::daemon
