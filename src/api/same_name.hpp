// Compares the names of members and fields.
#pragma once

#include <cstring>
#include <string_view>

namespace skiff::api {

// Compares the first and the last N bytes. A memcmp() of a constant size needs no call.
template <std::size_t N>
[[gnu::always_inline]] inline bool same_ends(const char* a, const char* b,
                                             std::size_t size) noexcept {
  return std::memcmp(a, b, N) == 0 && std::memcmp(a + size - N, b + size - N, N) == 0;
}

// Same as a == b. One write compares thousands of short names.
[[gnu::always_inline]] inline bool same_name(std::string_view a, std::string_view b) noexcept {
  const std::size_t size = a.size();
  if (size != b.size()) return false;
  if (size > 16) return size <= 32 ? same_ends<16>(a.data(), b.data(), size) : a == b;
  if (size >= 8) return same_ends<8>(a.data(), b.data(), size);
  if (size >= 4) return same_ends<4>(a.data(), b.data(), size);
  return size >= 2 ? same_ends<2>(a.data(), b.data(), size) : a == b;
}

}  // namespace skiff::api
