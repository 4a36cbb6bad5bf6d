// The cost of the paths and annotations that nginx::is_valid_pattern() checks. Thread-safe.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "skiff/lib/base/task.hpp"

namespace skiff::ingress::nginx {

// Whether `pattern` has no groups, classes, escapes or operators, so checking it compiles nothing.
bool is_plain_path(std::string_view pattern);
// The cost (api/regex.hpp) of compiling `pattern`. That of a plain path is its length.
std::size_t pattern_cost(std::string_view pattern);
// The same by check_regex_offloading(). Later checks on the event loop find the verdict cached.
Task<std::size_t> pattern_cost_offloading(std::string pattern);

}  // namespace skiff::ingress::nginx
