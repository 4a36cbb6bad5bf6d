#pragma once

#include <string>
#include <string_view>

namespace skiff::api {

// U+FFFD in UTF-8.
inline constexpr std::string_view kReplacementCharacter = "\xEF\xBF\xBD";

// Replaces each byte that is not part of a well-formed sequence by U+FFFD, as Go's JSON codec does.
std::string replace_invalid_utf8(std::string_view text);

}  // namespace skiff::api
