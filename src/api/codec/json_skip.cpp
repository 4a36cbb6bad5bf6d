#include "skiff/api/json_skip.hpp"

#include <algorithm>
#include <cstring>

#include "codec/json_text.hpp"
#include "skiff/api/stored_json.hpp"

namespace skiff::api {
namespace {

std::size_t skip_long_string(std::string_view json, std::size_t at) {
  for (std::size_t i = at + 1; i < json.size();) {
    const auto* quote =
        static_cast<const char*>(std::memchr(json.data() + i, '"', json.size() - i));
    if (!quote) return json.size();
    const std::size_t end = static_cast<std::size_t>(quote - json.data());
    std::size_t backslashes = 0;
    while (json[end - 1 - backslashes] == '\\') ++backslashes;  // stops at the opening quote
    if (backslashes % 2 == 0) return end + 1;
    i = end + 1;
  }
  return json.size();
}

// Most strings are shorter than a call of memchr() is worth.
[[gnu::always_inline]] inline std::size_t skip_json_string(std::string_view json, std::size_t at) {
  for (std::size_t i = at + 1; i < at + 40 && i + 8 <= json.size(); i += 8) {
    const auto plain = static_cast<std::size_t>(plain_bytes_in_word(json.data() + i));
    if (plain == 8) continue;
    if (json[i + plain] == '"') return i + plain + 1;
    break;
  }
  return skip_long_string(json, at);
}

}  // namespace

std::size_t skip_json_value(std::string_view json, std::size_t at) {
  if (at >= json.size()) return json.size();
  if (json[at] == '"') return skip_json_string(json, at);
  if (json[at] != '{' && json[at] != '[') {
    while (at < json.size() && json[at] != ',' && json[at] != '}' && json[at] != ']') ++at;
    return at;
  }
  int depth = 0;
  while (at < json.size()) {
    const char c = json[at];
    if (c == '"') {
      at = skip_json_string(json, at);
      continue;
    }
    ++at;
    if (c == '{' || c == '[') ++depth;
    if ((c == '}' || c == ']') && --depth == 0) return at;
  }
  return json.size();
}

std::size_t json_depth(std::string_view json) {
  std::size_t depth = 0, deepest = 0;
  for (std::size_t at = 0; at < json.size();) {
    const char c = json[at];
    at = c == '"' ? skip_json_string(json, at) : at + 1;
    if (c == '{' || c == '[') deepest = std::max(deepest, ++depth);
    if (c == '}' || c == ']') --depth;
  }
  return deepest;
}

}  // namespace skiff::api
