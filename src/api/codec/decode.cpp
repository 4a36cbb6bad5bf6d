// Decoding, as Go's encoding/json does it for these types, and the canonical form Go encodes to.
#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <string>

#include "codec/go_text.hpp"
#include "crd/custom.hpp"
#include "field_reports.hpp"
#include "same_name.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/patch.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

constexpr std::size_t kTypicalFields = 64;  // larger structs need an allocation

std::string number_text(const Value& v) {
  std::array<char, 32> buffer;
  auto end = v.is_int()
                 ? std::to_chars(buffer.data(), buffer.data() + buffer.size(), v.as_int())
                 : std::to_chars(buffer.data(), buffer.data() + buffer.size(), v.as_double());
  return {buffer.data(), end.ptr};
}

bool has_six_digit_fraction(std::string_view time) {
  const std::size_t point = time.find_first_of(".,");
  return point != time.npos && time.find_first_not_of("0123456789", point + 1) == point + 7;
}

// The layout element at which Go's time.Parse fails, and the remaining text.
std::pair<std::string_view, std::string_view> time_mismatch(std::string_view text, bool micro) {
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
  if (micro && !has_six_digit_fraction(rest)) return {".000000", rest};
  if (rest.starts_with('.') || rest.starts_with(',')) {
    std::size_t n = 1;
    while (n < rest.size() && rest[n] >= '0' && rest[n] <= '9') ++n;
    if (n > 1) rest.remove_prefix(n);
  }
  return {"Z07:00", rest};
}

// As JSON names a value's type in messages: "string", "number 1.5", "bool", "array", "object".
std::string json_type_name(const Value& v, bool with_number) {
  if (v.is_number()) return with_number ? "number " + number_text(v) : "number";
  return std::string(v.is_bool() ? "bool" : json_type(v));
}

// Removes the spaces around a quantity. Go does so before it decodes JSON's escapes, so tabs and
// line breaks stay.
std::string_view trim_unicode_spaces(std::string_view text) {
  constexpr std::string_view kSpaces[] = {
      " ",      "\u0085", "\u00A0", "\u1680", "\u2000", "\u2001", "\u2002", "\u2003", "\u2004",
      "\u2005", "\u2006", "\u2007", "\u2008", "\u2009", "\u200A", "\u202F", "\u205F", "\u3000"};
  const auto may_be_space = [](char c) { return static_cast<signed char>(c) <= ' '; };
  while (!text.empty() && (may_be_space(text.front()) || may_be_space(text.back()))) {
    const std::size_t before = text.size();
    for (const std::string_view space : kSpaces) {
      if (text.starts_with(space)) text.remove_prefix(space.size());
      if (text.ends_with(space)) text.remove_suffix(space.size());
    }
    if (text.size() == before) break;
  }
  return text;
}

// Checks and canonicalises a value that is not null. Errors carry upstream's wording.
Result<void> canonical_quantity(Value& v) {
  // A number is spelled as Go writes it. Other types give upstream's error.
  const std::string text =
      v.is_string() ? std::string(trim_unicode_spaces(v.as_string())) : to_json(v);
  SKIFF_TRY(std::string canonical, Quantity::canonicalize(text));
  if (!v.is_string() || v.as_string() != canonical) v = Value(canonical);
  return {};
}

// Go's zero time becomes null.
Result<void> canonical_time(Value& v, bool micro) {
  if (!v.is_string())
    return bad_request("json: cannot unmarshal " + json_type_name(v, false) +
                       " into Go value of type string");
  const String& text = v.as_string();
  auto time = parse_time(text);
  if (!time || (micro && !has_six_digit_fraction(text))) {
    auto [element, rest] = time_mismatch(text, micro);
    return bad_request("parsing time \"" + text + "\" as \"2006-01-02T15:04:05" +
                       (micro ? ".000000" : "") + "Z07:00\": cannot parse \"" + std::string(rest) +
                       "\" as \"" + std::string(element) + "\"");
  }
  using std::chrono::sys_days, std::chrono::year;
  // An offset can move a time into a year that no client could parse.
  if (*time < sys_days(year(0) / 1 / 1) || *time >= sys_days(year(10'000) / 1 / 1))
    return bad_request("parsing time \"" + text + "\": year out of range");
  if (*time == sys_days(year(1) / 1 / 1)) {
    v = Value();
    return {};
  }
  std::string canonical = micro ? format_micro_time(*time) : format_time(*time);
  if (text != canonical) v = Value(canonical);
  return {};
}

// The current field path, formatted only on error.
struct DecodeFrame {
  const DecodeFrame* parent = nullptr;
  std::string_view name;     // field or map key
  std::size_t index = 0;     // array element when name is empty
  const Type* in = nullptr;  // the struct `name` is a field of
};

// `spec.containers[0].image`
void append_path(const DecodeFrame* frame, std::string& out) {
  if (!frame || (!frame->parent && frame->name.empty())) return;
  append_path(frame->parent, out);
  if (frame->name.empty()) {
    out += fmt::format("[{}]", frame->index);
  } else {
    if (!out.empty()) out += '.';
    out += frame->name;
  }
}

// `spec.containers.image`: fields alone, as Go names them.
void append_go_path(const DecodeFrame* frame, std::string& out) {
  if (!frame) return;
  append_go_path(frame->parent, out);
  if (frame->in) {
    out += '.';
    out += frame->name;
  }
}

// "v1.PodSpec" of "io.k8s.api.core.v1.PodSpec".
std::string_view go_type_name(const Type& type) {
  auto last = type.name.rfind('.');
  auto before = last == std::string_view::npos ? last : type.name.rfind('.', last - 1);
  return before == std::string_view::npos ? type.name : type.name.substr(before + 1);
}

std::string go_kind(Kind kind, const Type* type) {
  switch (kind) {
    case Kind::boolean:
      return "bool";
    case Kind::int32:
      return "int32";
    case Kind::int64:
      return "int64";
    case Kind::number:
      return "float64";
    case Kind::bytes:
      return "[]uint8";
    case Kind::object:
      return type ? std::string(go_type_name(*type)) : "object";
    case Kind::quantity:
      return "resource.Quantity";
    case Kind::list:
      return "[]string";
    default:
      return "string";
  }
}

std::string go_kind(const Field& f) {
  if (f.kind == Kind::list) return "[]" + go_kind(f.element_kind, f.type);
  if (f.kind == Kind::map && f.element_kind == Kind::quantity) return "v1.ResourceList";
  if (f.kind == Kind::map) return "map[string]" + go_kind(f.element_kind, f.type);
  return go_kind(f.kind, f.type);
}

bool by_name(const Member& a, const Member& b) {
  return static_cast<std::string_view>(a.name) < static_cast<std::string_view>(b.name);
}

// Returns true for values that Go's omitempty drops.
bool is_empty(Kind kind, const Value& v) {
  switch (kind) {
    case Kind::string:
    case Kind::bytes:
      return v.as_string().empty();
    case Kind::boolean:
      return !v.as_bool();
    case Kind::int32:
    case Kind::int64:
    case Kind::number:
      return v.as_double() == 0;
    case Kind::list:
    case Kind::map:
      return v.empty();
    default:
      return false;
  }
}

Value zero(Kind kind, const Type* type);

// Whether Go encodes the field although it is not set.
bool is_encoded_when_unset(const Field& f) {
  return !f.has_pointer && (f.always || f.kind == Kind::object || f.kind == Kind::quantity ||
                            f.kind == Kind::int_or_string);
}

void append_zero(const Field& f, std::vector<Member>& members) {
  if (Value v = zero(f.kind, f.type); !v.is_null()) members.push_back({f.name, std::move(v)});
}

Value zero(Kind kind, const Type* type) {
  switch (kind) {
    case Kind::string:
      return "";
    case Kind::boolean:
      return false;
    case Kind::int32:
    case Kind::int64:
    case Kind::number:
    case Kind::int_or_string:
      return 0;
    case Kind::quantity:
      return "0";
    case Kind::object: {
      Value out = Value::object();
      for (const Field& f : type->fields)
        if (is_encoded_when_unset(f)) append_zero(f, out.mutable_members());
      return out;
    }
    default:
      return {};
  }
}

// Formats a type mismatch like apimachinery's runtime/converter.go, in terms of Go kinds.
std::string cannot_convert(const Value& v, Kind wanted, const std::string& go) {
  const std::string_view given = v.is_object() ? "map" : v.is_array() ? "slice" : go_type(v);
  if (wanted == Kind::map) return "cannot restore map from " + std::string(given);
  if (wanted == Kind::list || wanted == Kind::bytes) {
    return "cannot restore slice from " + std::string(given);
  }
  if (wanted == Kind::object) return "cannot restore struct from: " + std::string(given);
  const bool text = wanted == Kind::string || wanted == Kind::duration;
  // The converter has a separate message for conversions that Go allows but it refuses.
  const bool convertible_in_go = text ? v.is_int() : wanted != Kind::boolean && v.is_number();
  if (convertible_in_go) return "cannot convert " + std::string(given) + " to " + go;
  return "unrecognized type: " + (text ? std::string("string") : go);
}

class Decoder {
 public:
  // `from_patch`: errors are worded for a patched document (decode_patched()).
  Decoder(std::vector<std::string>* unknown, bool from_patch)
      : unknown_(unknown), from_patch_(from_patch) {}

  Result<void> value(Kind kind, const Field* field, const Type* type, Value& v,
                     const DecodeFrame* frame) {
    switch (kind) {
      case Kind::string:
      case Kind::duration:
        return v.is_string() ? Result<void>{} : mismatch(v, kind, field, type, frame);
      case Kind::boolean:
        return v.is_bool() ? Result<void>{} : mismatch(v, kind, field, type, frame);
      case Kind::int32:
      case Kind::int64:
        return integer(kind, field, v, frame);
      case Kind::number:
        return v.is_number() ? Result<void>{} : mismatch(v, kind, field, type, frame);
      case Kind::bytes:
        return bytes(field, v, frame);
      case Kind::quantity:
        return canonical_quantity(v);
      case Kind::int_or_string:
        return int_or_string(v);
      case Kind::time:
      case Kind::micro_time:
        return canonical_time(v, kind == Kind::micro_time);
      case Kind::object:
        return v.is_object() ? object(*type, v, frame) : mismatch(v, kind, field, type, frame);
      case Kind::list:
        return list(field, v, frame);
      case Kind::map:
        return map(*field, v, frame);
      case Kind::any:
        return any(type, v, frame);
    }
    return {};
  }

 private:
  // Decoding and defaulting turn the three bytes of `{},` into hundreds.
  Budget list_objects_{100'000};

  Result<void> object(const Type& type, Value& v, const DecodeFrame* frame) {
    auto& members = v.mutable_members();
    std::array<Member*, kTypicalFields> inline_slots{};
    std::vector<Member*> heap_slots(type.fields.size() > kTypicalFields ? type.fields.size() : 0);
    std::span<Member*> slots = heap_slots.empty() ? std::span(inline_slots) : std::span(heap_slots);
    std::size_t expected = 0;  // documents mostly come in the schema's order
    for (Member& m : members) {
      std::size_t at = index_of(type, m.name, expected);
      if (at == type.fields.size()) {
        report_unknown_field(m.name, frame);
        continue;
      }
      expected = at + 1;
      if (m.value.is_null()) continue;
      const Field& f = type.fields[at];
      DecodeFrame here{frame, f.name, 0, &type};
      SKIFF_CHECK(value(f.kind, &f, f.type, m.value, &here));
      if (m.value.is_null()) continue;
      if (!f.has_pointer && !f.always && is_empty(f.kind, m.value)) continue;
      // An empty list of schemas, as in `items: []`, is no schema.
      if (f.kind == Kind::any && f.type && m.value.is_array() && m.value.empty()) continue;
      slots[at] = &m;
    }
    std::vector<Member> ordered;
    ordered.reserve(members.size());
    for (std::size_t i = 0; i < type.fields.size(); ++i) {
      if (slots[i]) {
        ordered.push_back(std::move(*slots[i]));
      } else if (is_encoded_when_unset(type.fields[i])) {
        append_zero(type.fields[i], ordered);
      }
    }
    members = std::move(ordered);
    return {};
  }

  static std::size_t index_of(const Type& type, std::string_view name, std::size_t expected) {
    std::size_t n = type.fields.size();
    for (std::size_t i = 0; i < n; ++i) {
      const std::size_t at = expected + i < n ? expected + i : expected + i - n;
      if (same_name(type.fields[at].name, name)) return at;
    }
    return n;
  }

  Result<void> list(const Field* field, Value& v, const DecodeFrame* frame) {
    // Without a field: the lists in maps, which hold strings.
    Kind element = field && field->kind == Kind::list ? field->element_kind : Kind::string;
    const Type* type = field ? field->type : nullptr;
    if (!v.is_array()) return mismatch(v, Kind::list, field, type, frame);
    if (element == Kind::object && !list_objects_.spend(v.size())) {
      return Error{Code::too_large, "the document's lists contain more than 100000 objects"};
    }
    std::size_t index = 0;
    for (Value& item : v.mutable_items()) {
      DecodeFrame here{frame, {}, index++, nullptr};
      if (item.is_null()) {
        if (element != Kind::any) item = zero(element, type);
        continue;
      }
      SKIFF_CHECK(this->element(element, type, item, &here));
    }
    return {};
  }

  Result<void> map(const Field& f, Value& v, const DecodeFrame* frame) {
    if (!v.is_object()) return mismatch(v, Kind::map, &f, f.type, frame);
    auto& members = v.mutable_members();
    for (Member& m : members) {
      if (m.value.is_null()) {
        if (f.element_kind == Kind::list)
          m.value = Value::array();
        else if (f.element_kind == Kind::bytes)
          m.value = "";
        else if (f.element_kind != Kind::any)
          m.value = zero(f.element_kind, f.type);
        continue;
      }
      DecodeFrame here{frame, m.name, 0, nullptr};
      if (f.element_kind == Kind::list) {
        SKIFF_CHECK(list(nullptr, m.value, &here));
      } else {
        SKIFF_CHECK(element(f.element_kind, f.type, m.value, &here));
      }
    }
    if (!std::is_sorted(members.begin(), members.end(), by_name))
      std::sort(members.begin(), members.end(), by_name);  // as Go encodes maps
    return {};
  }

  // Passes no field, so that errors name the element's type and not the list's.
  Result<void> element(Kind kind, const Type* type, Value& v, const DecodeFrame* frame) {
    return value(kind, nullptr, type, v, frame);
  }

  // Decodes union types, such as JSONSchemaPropsOrArray.
  Result<void> any(const Type* type, Value& v, const DecodeFrame* frame) {
    if (!type) return {};
    if (v.is_object()) return object(*type, v, frame);
    if (!v.is_array()) return {};
    std::size_t index = 0;
    for (Value& item : v.mutable_items()) {
      DecodeFrame here{frame, {}, index++, nullptr};
      if (item.is_object()) SKIFF_CHECK(object(*type, item, &here));
    }
    return {};
  }

  Result<void> integer(Kind kind, const Field* field, Value& v, const DecodeFrame* frame) {
    // Upstream converts the result of a strategic merge patch instead of decoding it, and
    // takes 2.0.
    constexpr double kMaxExact = 0x1p53;
    if (from_patch_ && v.is_number() && !v.is_int()) {
      const double number = v.as_double();
      if (number == std::trunc(number) && std::abs(number) <= kMaxExact)
        v = static_cast<std::int64_t>(number);
    }
    bool fits =
        v.is_int() && (kind == Kind::int64 || (v.as_int() >= INT32_MIN && v.as_int() <= INT32_MAX));
    return fits ? Result<void>{} : mismatch(v, kind, field, nullptr, frame);
  }

  Result<void> int_or_string(const Value& v) {
    if (v.is_string()) return {};
    if (v.is_int() && v.as_int() >= INT32_MIN && v.as_int() <= INT32_MAX) return {};
    return Error{Code::bad_request, "json: cannot unmarshal " + json_type_name(v, true) +
                                        " into Go value of type int32"};
  }

  static bool is_byte(const Value& v) {
    return v.is_null() || (v.is_int() && v.as_int() >= 0 && v.as_int() <= UINT8_MAX);
  }

  // Go reads base64, or a list of numbers.
  Result<void> bytes(const Field* field, Value& v, const DecodeFrame* frame) {
    if (v.is_array() && std::ranges::all_of(v.items(), is_byte)) {
      std::string raw;
      for (const Value& item : v.items()) raw += static_cast<char>(item.as_int());
      v = base64_encode(raw);
    }
    if (!v.is_string()) return mismatch(v, Kind::bytes, field, nullptr, frame);
    const std::string_view text = v.as_string();
    SKIFF_TRY(const std::string decoded, base64_decode(text));
    // Go accepts line breaks and non-zero padding bits, but never writes any.
    const std::size_t groups = decoded.size() / 3;
    if (text.substr(4 * groups) != base64_encode(decoded.substr(3 * groups)))
      v = base64_encode(decoded);
    return {};
  }

  Error mismatch(const Value& v, Kind kind, const Field* field, const Type* type,
                 const DecodeFrame* frame) {
    bool wants_number = kind == Kind::int32 || kind == Kind::int64;
    std::string go = field && field->kind == kind ? go_kind(*field) : go_kind(kind, type);
    if (from_patch_) return {Code::bad_request, cannot_convert(v, kind, go)};
    std::string message = "json: cannot unmarshal " + json_type_name(v, wants_number) + " into Go ";
    const DecodeFrame* inner = frame;
    while (inner && !inner->in) inner = inner->parent;
    if (inner) {
      auto name = inner->in->name;
      message += "struct field " + std::string(name.substr(name.rfind('.') + 1));
      append_go_path(frame, message);
    } else {
      message += "value";
    }
    return Error{Code::bad_request, message + " of type " + go};
  }

  void report_unknown_field(std::string_view name, const DecodeFrame* frame) {
    if (!can_add_report(unknown_)) return;
    DecodeFrame here{frame, name, 0, nullptr};
    std::string path;
    append_path(&here, path);
    unknown_->push_back("unknown field " + to_json(path));
  }

  std::vector<std::string>* unknown_;
  bool from_patch_;
};

}  // namespace

Result<void> decode(const Type& type, Value& doc, std::vector<std::string>* unknown) {
  if (type.schema) return custom::decode(*type.schema, doc, unknown);
  return Decoder(unknown, false).value(Kind::object, nullptr, &type, doc, nullptr);
}

Result<void> decode_patched(const Type& type, Value& doc, std::vector<std::string>* unknown) {
  return Decoder(unknown, true).value(Kind::object, nullptr, &type, doc, nullptr);
}

}  // namespace skiff::api
