#include "skiff/lib/http/accept.hpp"

#include <algorithm>
#include <charconv>

#include "skiff/lib/base/text.hpp"

namespace skiff::http {
namespace {

MediaRange parse_media_range(std::string_view text) {
  MediaRange range;
  range.type = lower(trim(next_token(text, ';')));
  while (!text.empty()) {
    std::string_view parameter = trim(next_token(text, ';'));
    const std::string name = lower(trim(next_token(parameter, '=')));
    std::string_view value = trim(parameter);
    if (value.size() >= 2 && value.front() == '"' && value.back() == '"') {
      value = value.substr(1, value.size() - 2);
    }
    if (name == "q") {
      double q = 1;
      std::from_chars(value.data(), value.data() + value.size(), q);
      range.quality = q;
    } else if (!name.empty()) {
      range.parameters.emplace_back(name, std::string(value));
    }
  }
  return range;
}

}  // namespace

std::string_view MediaRange::parameter(std::string_view name) const noexcept {
  for (const auto& [key, value] : parameters) {
    if (key == name) return value;
  }
  return {};
}

std::vector<MediaRange> parse_accept(std::string_view header) {
  std::vector<MediaRange> ranges;
  while (!header.empty() && ranges.size() < 64) {
    const std::string_view one = trim(next_token(header, ','));
    if (!one.empty()) ranges.push_back(parse_media_range(one));
  }
  std::stable_sort(ranges.begin(), ranges.end(),
                   [](const MediaRange& a, const MediaRange& b) { return a.quality > b.quality; });
  return ranges;
}

}  // namespace skiff::http
