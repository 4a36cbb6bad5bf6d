// Looks up fields in stored JSON without parsing it.
#include "skiff/controlplane/registry/scan.hpp"

namespace skiff::registry::scan {

std::string_view find(std::string_view json, std::span<const std::string_view> path) {
  // Reads nothing after the value: labels precede most of the metadata.
  std::size_t at = 0;
  for (const std::string_view step : path) {
    for (char separator = '{';; separator = ',') {
      if (at >= json.size() || json[at] != separator) return {};
      const std::size_t name = at + 1, colon = api::skip_json_value(json, name);
      if (colon >= json.size() || json[colon] != ':') return {};
      at = colon + 1;
      if (equals(json.substr(name, colon - name), step)) break;
      at = api::skip_json_value(json, at);
    }
  }
  return json.substr(at, api::skip_json_value(json, at) - at);
}

std::string_view find(std::string_view json, std::initializer_list<std::string_view> path) {
  return find(json, std::span<const std::string_view>(path.begin(), path.size()));
}

std::string text(std::string_view raw) {
  if (raw.empty() || raw == "null") return {};
  if (raw[0] != '"') return std::string(raw);
  const std::string_view inner = raw.substr(1, raw.size() - 2);
  if (inner.find('\\') == std::string_view::npos) return std::string(inner);
  const auto parsed = api::parse_json(raw);
  return std::string(parsed ? parsed->as_string().view() : inner);
}

bool equals(std::string_view raw, std::string_view expected) {
  if (raw.size() >= 2 && raw[0] == '"') {
    const std::string_view inner = raw.substr(1, raw.size() - 2);
    std::size_t i = 0;
    for (; i < inner.size() && inner[i] != '\\'; ++i) {
      if (i == expected.size() || inner[i] != expected[i]) return false;
    }
    if (i == inner.size()) return i == expected.size();
  }
  return text(raw) == expected;
}

}  // namespace skiff::registry::scan
