#include "skiff/api/regex_cost.hpp"

#include <algorithm>

namespace skiff::api {

std::size_t regex_cost(std::string_view pattern) noexcept {
  constexpr std::size_t kUnicodeClass = 3000;
  constexpr std::size_t kMaxCount = 1000;        // RE2's limit for a repetition
  constexpr std::size_t kMaxExpansion = 20'000;  // RE2's memory limit ends the expansion
  constexpr std::size_t kAtom = 4;               // a character or a small class
  const bool may_fold_case = pattern.find("(?") != std::string_view::npos;
  std::size_t classes = 0, expansion = 0, position = 0;
  std::size_t operand = 0, count = 0;  // of the repetition {n,m} that is being read
  char previous = 0;
  for (const char c : pattern) {
    if (previous == '\\' && (c == 'p' || c == 'P')) ++classes;
    // A range that ends beyond ASCII is folded character by character.
    if (may_fold_case && previous == '-' && (c == '\\' || (c & 0x80) != 0)) ++classes;
    if (c >= '0' && c <= '9') {
      count = std::min(count * 10 + static_cast<std::size_t>(c - '0'), kMaxCount);
    } else {
      expansion = std::min(expansion + operand * count, kMaxExpansion);
      count = 0;
      // A group, or what precedes an empty \Q\E, is at most everything so far.
      if (c == '{') operand = previous == ')' || previous == 'E' ? position + expansion : kAtom;
      if (c != '{' && c != ',') operand = 0;
    }
    previous = c;
    ++position;
  }
  return pattern.size() + expansion + classes * kUnicodeClass;
}

}  // namespace skiff::api
