// Compares the names of members and fields.
#pragma once

#include <cstring>
#include <string_view>

namespace skiff::api {

// For names of equal size. A memcmp() of a constant size needs no call.
inline bool same_characters(std::string_view a, std::string_view b) noexcept {
  const std::size_t size = a.size();
  if (size < 4 || size > 32) return a == b;
  for (std::size_t at = 0; at + 4 < size; at += 4) {
    if (std::memcmp(a.data() + at, b.data() + at, 4) != 0) return false;
  }
  return std::memcmp(a.data() + size - 4, b.data() + size - 4, 4) == 0;
}

// Same as a == b. One write compares thousands of short names.
[[gnu::always_inline]] inline bool same_name(std::string_view a, std::string_view b) noexcept {
  return a.size() == b.size() && same_characters(a, b);
}

}  // namespace skiff::api
