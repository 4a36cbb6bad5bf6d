// Looks up fields in stored JSON without parsing it.
#include "skiff/controlplane/registry/scan.hpp"

#include "skiff/api/json_skip.hpp"
#include "skiff/api/value.hpp"

namespace skiff::registry::scan {

std::size_t skip(std::string_view json, std::size_t at) { return api::skip_json_value(json, at); }

std::string_view find(std::string_view json, std::span<const std::string_view> path) {
  std::string_view here = json;
  for (const std::string_view step : path) {
    std::string_view next;
    members(here, [&](std::string_view name, std::string_view value) {
      if (!equals(name, step)) return true;
      next = value;
      return false;
    });
    if (next.empty()) return {};
    here = next;
  }
  return here;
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
  return parsed ? parsed->as_string() : std::string(inner);
}

bool equals(std::string_view raw, std::string_view expected) {
  if (raw.size() >= 2 && raw[0] == '"') {
    const std::string_view inner = raw.substr(1, raw.size() - 2);
    if (inner.find('\\') == std::string_view::npos) return inner == expected;
  }
  return text(raw) == expected;
}

}  // namespace skiff::registry::scan
