// Keeps text that others have written from adding lines to a command's output, or words to a
// command that it suggests.
#pragma once

#include <string>
#include <string_view>

namespace skiff::cmdutil {

// Replaces line breaks and the other ASCII control characters by spaces.
std::string one_line(std::string text);

// Quotes `text`, if necessary, so that a POSIX shell reads it as one literal word.
std::string shell_word(std::string_view text);

}  // namespace skiff::cmdutil
