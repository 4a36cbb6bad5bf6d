// Looks up fields in JSON bytes without parsing them and without allocating. Only for documents the
// registry encoded itself: no white space between tokens. Malformed input gives unspecified tokens,
// but is never read out of bounds.
#pragma once

#include <span>
#include <string>
#include <string_view>

namespace skiff::registry::scan {

// The raw token ("\"text\"", "12", "{...}") at `path`, or empty when absent.
std::string_view find(std::string_view json, std::span<const std::string_view> path);
std::string_view find(std::string_view json, std::initializer_list<std::string_view> path);

// Calls `visit(raw_name, raw_value)` for the members of a raw object until it returns false. The
// name is a string token, for text() or equals(). True if the end of the object was reached.
template <class F>
bool members(std::string_view object, F&& visit);
// Calls `visit(raw_value)` for the elements of a raw array until it returns false.
template <class F>
void elements(std::string_view array, F&& visit);

// The text of a raw token: strings unescaped, other scalars verbatim, "" for null and absent.
std::string text(std::string_view raw);
// Whether the raw token is the string `expected`, without building it unless it has escapes.
bool equals(std::string_view raw, std::string_view expected);

// End of the value that starts at json[at].
std::size_t skip(std::string_view json, std::size_t at);

template <class F>
bool members(std::string_view object, F&& visit) {
  if (object.size() < 2 || object[0] != '{') return false;
  if (object == "{}") return true;
  std::size_t at = 1;
  while (at < object.size() && object[at] == '"') {
    const std::size_t name_end = skip(object, at);
    if (name_end >= object.size() || object[name_end] != ':') return false;
    const std::string_view name = object.substr(at, name_end - at);
    const std::size_t value = name_end + 1;  // past ':'
    const std::size_t value_end = skip(object, value);
    if (!visit(name, object.substr(value, value_end - value))) return false;
    const std::string_view rest = object.substr(value_end);
    if (!rest.starts_with(',')) return rest == "}";
    at = value_end + 1;
  }
  return false;
}

template <class F>
void elements(std::string_view array, F&& visit) {
  if (array.size() < 3 || array[0] != '[') return;
  std::size_t at = 1;
  while (at < array.size()) {
    const std::size_t end = skip(array, at);
    if (!visit(array.substr(at, end - at))) return;
    at = end + 1;
  }
}

}  // namespace skiff::registry::scan
