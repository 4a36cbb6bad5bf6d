// Looks up fields in JSON bytes without parsing them and without allocating. Only for documents the
// registry encoded itself: no white space between tokens. Malformed input gives unspecified tokens,
// but is never read out of bounds.
#pragma once

#include <span>
#include <string>
#include <string_view>

#include "skiff/api/json_skip.hpp"
#include "skiff/api/object.hpp"
#include "skiff/storage/store/item.hpp"

namespace skiff::registry::scan {

// The item's object if anyone holds it. Its index is then faster than a scan, whereas building an
// index is slower.
inline api::ObjectPtr held_object(const store::Item& item) {
  return std::static_pointer_cast<const api::Object>(item.decoded.lock());
}

// The raw token ("\"text\"", "12", "{...}") at `path`, or empty when absent.
std::string_view find(std::string_view json, std::span<const std::string_view> path);
std::string_view find(std::string_view json, std::initializer_list<std::string_view> path);

// Calls `visit(raw_name, raw_value)` for the members of a raw object until it returns false. The
// name is a string token, for text() or equals(). True if the end of the object was reached.
template <class F>
bool members(std::string_view object, F&& visit);

// The text of a raw token: strings unescaped, other scalars verbatim, "" for null and absent.
std::string text(std::string_view raw);
// Whether the raw token is the string `expected`, without building it unless it has escapes.
bool equals(std::string_view raw, std::string_view expected);

template <class F>
bool members(std::string_view object, F&& visit) {
  if (object.size() < 2 || object[0] != '{') return false;
  if (object == "{}") return true;
  std::size_t at = 1;
  while (at < object.size() && object[at] == '"') {
    const std::size_t name_end = api::skip_json_value(object, at);
    if (name_end >= object.size() || object[name_end] != ':') return false;
    const std::string_view name = object.substr(at, name_end - at);
    const std::size_t value = name_end + 1;  // past ':'
    const std::size_t value_end = api::skip_json_value(object, value);
    if (!visit(name, object.substr(value, value_end - value))) return false;
    const std::string_view rest = object.substr(value_end);
    if (!rest.starts_with(',')) return rest == "}";
    at = value_end + 1;
  }
  return false;
}

}  // namespace skiff::registry::scan
