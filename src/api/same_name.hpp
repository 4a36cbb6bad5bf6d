// Compares the names of members and fields.
#pragma once

#include <cstring>
#include <string_view>

namespace skiff::api {

// Same as a == b. One write compares thousands of short names, and a memcmp() of a constant size
// needs no call.
inline bool same_name(std::string_view a, std::string_view b) noexcept {
  const std::size_t size = a.size();
  if (size != b.size()) return false;
  if (size < 4 || size > 32) return a == b;
  for (std::size_t at = 0; at + 4 < size; at += 4) {
    if (std::memcmp(a.data() + at, b.data() + at, 4) != 0) return false;
  }
  return std::memcmp(a.data() + size - 4, b.data() + size - 4, 4) == 0;
}

}  // namespace skiff::api
