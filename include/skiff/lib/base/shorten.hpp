// Bounds a message that quotes input, before it is copied for many objects.
#pragma once

#include <string>
#include <string_view>

namespace skiff {

// Returns at most `max_bytes` (3 or more) of UTF-8 `text`. A longer one is cut between two code
// points, and ends with "...".
inline std::string shorten(std::string_view text, std::size_t max_bytes) {
  constexpr std::string_view kEllipsis = "...";
  if (text.size() <= max_bytes) return std::string(text);
  std::size_t end = max_bytes - kEllipsis.size();
  while (end > 0 && (static_cast<unsigned char>(text[end]) & 0xC0U) == 0x80U) --end;
  return std::string(text.substr(0, end)).append(kEllipsis);
}

}  // namespace skiff
