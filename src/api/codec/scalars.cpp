#include "codec/scalars.hpp"

#include <array>
#include <charconv>

#include "skiff/api/quantity.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::api {
namespace {

std::string number_text(const Value& v) {
  std::array<char, 32> buffer;
  auto end = v.is_int()
                 ? std::to_chars(buffer.data(), buffer.data() + buffer.size(), v.as_int())
                 : std::to_chars(buffer.data(), buffer.data() + buffer.size(), v.as_double());
  return {buffer.data(), end.ptr};
}

// The layout element at which Go's time.Parse fails, and the remaining text.
std::pair<std::string_view, std::string_view> time_mismatch(std::string_view text) {
  static constexpr std::array<std::string_view, 11> kLayout = {"2006", "-", "01", "-", "02", "T",
                                                               "15",   ":", "04", ":", "05"};
  std::string_view rest = text;
  for (std::string_view element : kLayout) {
    bool digits = element.size() > 1;
    if (rest.size() < element.size()) return {element, rest};
    for (std::size_t i = 0; i < element.size(); ++i) {
      bool fits = digits ? rest[i] >= '0' && rest[i] <= '9' : rest[i] == element[i];
      if (!fits) return {element, rest};
    }
    rest.remove_prefix(element.size());
  }
  if (rest.starts_with('.') || rest.starts_with(',')) {
    std::size_t n = 1;
    while (n < rest.size() && rest[n] >= '0' && rest[n] <= '9') ++n;
    if (n > 1) rest.remove_prefix(n);
  }
  return {"Z07:00", rest};
}

}  // namespace

std::string json_type_name(const Value& v, bool with_number) {
  switch (v.type()) {
    case Value::Type::null:
      return "null";
    case Value::Type::boolean:
      return "bool";
    case Value::Type::integer:
    case Value::Type::number:
      return with_number ? "number " + number_text(v) : "number";
    case Value::Type::string:
      return "string";
    case Value::Type::array:
      return "array";
    case Value::Type::object:
      return "object";
  }
  return "";
}

Result<void> canonical_quantity(Value& v) {
  std::string text = v.is_string()   ? v.as_string()
                     : v.is_number() ? number_text(v)
                                     : to_json(v);  // never a quantity: gives upstream's error
  SKIFF_TRY(std::string canonical, Quantity::canonicalize(text));
  if (!v.is_string() || v.as_string() != canonical) v = Value(std::move(canonical));
  return {};
}

Result<void> canonical_time(Value& v, bool micro) {
  if (!v.is_string())
    return bad_request("json: cannot unmarshal " + json_type_name(v, false) +
                       " into Go value of type string");
  const std::string& text = v.as_string();
  auto time = parse_time(text);
  if (!time) {
    auto [element, rest] = time_mismatch(text);
    return bad_request("parsing time \"" + text + "\" as \"2006-01-02T15:04:05" +
                       (micro ? ".000000" : "") + "Z07:00\": cannot parse \"" + std::string(rest) +
                       "\" as \"" + std::string(element) + "\"");
  }
  std::string canonical = micro ? format_micro_time(*time) : format_time(*time);
  if (text != canonical) v = Value(std::move(canonical));
  return {};
}

}  // namespace skiff::api
