#include "toml.hpp"

#define TOML_EXCEPTIONS 0
#define TOML_ENABLE_FORMATTERS 0
#include <fmt/format.h>
#include <toml++/toml.h>

namespace skiff::kind {
namespace {

Result<api::Value> from_toml(const toml::node& node) {
  if (const auto* text = node.as_string()) return api::Value(text->get());
  if (const auto* number = node.as_integer()) return api::Value(number->get());
  if (const auto* number = node.as_floating_point()) return api::Value(number->get());
  if (const auto* boolean = node.as_boolean()) return api::Value(boolean->get());
  if (const toml::array* array = node.as_array()) {
    api::Value out = api::Value::array();
    for (const toml::node& item : *array) {
      SKIFF_TRY(api::Value converted, from_toml(item));
      out.push_back(std::move(converted));
    }
    return out;
  }
  if (!node.is_table()) return bad_request("dates and times are not supported");
  std::vector<std::pair<const toml::key*, const toml::node*>> members;
  for (const auto& [key, value] : *node.as_table()) members.emplace_back(&key, &value);
  std::ranges::stable_sort(members, {}, [](const auto& m) { return m.first->source().begin.line; });
  api::Value out = api::Value::object();
  for (const auto& [key, value] : members) {
    SKIFF_TRY(api::Value converted, from_toml(*value));
    out.set(key->str(), std::move(converted));
  }
  return out;
}

}  // namespace

Result<api::Value> parse_toml(std::string_view text) {
  // The parser limits the nesting of values, but not that of dotted keys.
  constexpr std::ptrdiff_t kMaxDots = 2000;
  if (std::ranges::count(text, '.') > kMaxDots) return bad_request("the TOML text is too large");
  const toml::parse_result parsed = toml::parse(text);
  if (parsed) return from_toml(parsed.table());
  return bad_request(
      fmt::format("line {}: {}", parsed.error().source().begin.line, parsed.error().description()));
}

}  // namespace skiff::kind
