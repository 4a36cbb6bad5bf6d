// The order in which walk_tree() visits paths.
#pragma once

#include <algorithm>
#include <string_view>

namespace skiff::sys {

inline bool precedes_in_walk(std::string_view first, std::string_view second) {
  const auto rank = [](char c) { return c == '/' ? 0 : static_cast<unsigned char>(c) + 1; };
  return std::ranges::lexicographical_compare(first, second, {}, rank, rank);
}

}  // namespace skiff::sys
