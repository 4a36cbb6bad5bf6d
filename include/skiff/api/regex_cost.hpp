// Estimates the work of compiling a regular expression. RE2 limits the size of the program but not
// the time to parse, and a Unicode class of three characters takes up to 0.3 ms.
#pragma once

#include <cstddef>
#include <string_view>

namespace skiff::api {

// Returns the estimate, in units of about 0.1 microseconds, without the fixed cost of a pattern.
// Linear in the pattern's length.
std::size_t regex_cost(std::string_view pattern) noexcept;

// Patterns that cost more are rejected before they are compiled.
inline constexpr std::size_t kMaxRegexCost = 500'000;

}  // namespace skiff::api
