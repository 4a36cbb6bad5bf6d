// Go's regular expressions are RE2's, with a few more spellings and without \C.
#pragma once

#include <string>
#include <string_view>

namespace skiff::api {

// Returns a pattern that RE2 accepts only if Go accepts `pattern`, with the same meaning. Linear.
std::string re2_spelling(std::string_view pattern);
// Why `pattern` is invalid, given RE2's error for its spelling, which may quote a replacement.
std::string go_pattern_error(std::string_view pattern, std::string re2_error);

}  // namespace skiff::api
