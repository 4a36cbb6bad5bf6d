// The cost of the paths and annotations that nginx::is_valid_pattern() checks. Thread-safe.
#pragma once

#include <cstddef>
#include <string_view>

namespace skiff::api::nginx {

// Whether `pattern` has no groups, classes, escapes or operators, so checking it compiles nothing.
bool is_plain_path(std::string_view pattern);
// The cost (api/regex.hpp) of compiling `pattern`. That of a plain path is its length.
std::size_t pattern_cost(std::string_view pattern);

}  // namespace skiff::api::nginx
