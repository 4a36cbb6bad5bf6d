#include "skiff/api/regex_cost.hpp"

#include <algorithm>

namespace skiff::api {

std::size_t regex_cost(std::string_view pattern) noexcept {
  constexpr std::size_t kUnicodeClass = 3000;
  constexpr std::size_t kMaxRepeats = 1000;         // RE2's limit, also for nested repetitions
  constexpr std::size_t kMaxRepeatedCost = 20'000;  // RE2's memory limit ends the expansion
  const bool may_fold_case = pattern.find("(?") != std::string_view::npos;
  std::size_t classes = 0, repeats = 1, count = 0;
  bool in_braces = false;
  char previous = 0;
  for (const char c : pattern) {
    if (previous == '\\' && (c == 'p' || c == 'P')) ++classes;
    // A range that ends beyond ASCII is folded character by character.
    if (may_fold_case && previous == '-' && (c == '\\' || (c & 0x80) != 0)) ++classes;
    if (in_braces && c >= '0' && c <= '9') {
      count = std::min(count * 10 + static_cast<std::size_t>(c - '0'), kMaxRepeats);
    } else {
      repeats = std::min(repeats * std::max<std::size_t>(count, 1), kMaxRepeats);
      count = 0;
      in_braces = c == '{' || (in_braces && c == ',');
    }
    previous = c;
  }
  return pattern.size() + std::min(pattern.size() * (repeats - 1), kMaxRepeatedCost) +
         classes * kUnicodeClass;
}

}  // namespace skiff::api
