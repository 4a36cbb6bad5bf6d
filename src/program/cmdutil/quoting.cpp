#include "skiff/program/cmdutil/quoting.hpp"

#include <algorithm>
#include <cctype>

namespace skiff::cmdutil {

std::string one_line(std::string text) {
  std::ranges::replace_if(
      text, [](unsigned char c) { return c < ' ' || c == 0x7f; }, ' ');
  return text;
}

std::string shell_word(std::string_view text) {
  const auto is_safe = [](char c) {
    return std::isalnum(static_cast<unsigned char>(c)) != 0 ||
           std::string_view("/._-:@").find(c) != std::string_view::npos;
  };
  if (std::ranges::all_of(text, is_safe)) return std::string(text);
  std::string out = "'";
  for (const char c : text) out += c == '\'' ? std::string("'\\''") : std::string(1, c);
  return out + "'";
}

}  // namespace skiff::cmdutil
