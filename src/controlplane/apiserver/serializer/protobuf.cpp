#include "serializer/protobuf.hpp"

#include <cmath>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/object.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/utf8.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/protobuf_reader.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver::protobuf {
namespace {

using api::Field;
using api::Kind;
using api::Type;
using api::Value;

constexpr int kMaxDepth = 100;

Error malformed(std::string_view what) {
  return {Code::bad_request, "the body is not valid protobuf: " + std::string(what)};
}

using Reader = ProtobufReader;
using Token = Reader::Token;
using Wire = Reader::Wire;

Error wrong_type(std::string_view field) {
  return malformed("field " + std::string(field) + " has a wrong type");
}

// Reads the fields 1 to N of a small message, which have these wire types. Of each, the last one
// counts. An absent one has the number 0.
template <Wire... kWires>
Result<std::array<Token, sizeof...(kWires)>> members(std::string_view message) {
  constexpr Wire kExpected[] = {kWires...};
  std::array<Token, sizeof...(kWires)> found;
  for (Reader reader(message); !reader.done();) {
    SKIFF_TRY(const Token t, reader.next());
    if (t.number > found.size()) continue;
    if (t.wire != kExpected[t.number - 1]) return wrong_type(fmt::format("{}", t.number));
    found[t.number - 1] = t;
  }
  return found;
}

constexpr auto one_string = members<Wire::bytes>;
constexpr auto two_strings = members<Wire::bytes, Wire::bytes>;

// A Time ignores its nanoseconds.
Result<Value> timestamp(std::string_view message, bool micro) {
  if (message.empty()) return Value();
  SKIFF_TRY(const auto parts, (members<Wire::varint, Wire::varint>(message)));
  const auto whole = static_cast<std::int64_t>(parts[0].integer);
  constexpr std::int64_t kYear0 = -62'167'219'200, kYear10000 = 253'402'300'800;
  if (whole < kYear0 || whole >= kYear10000) return malformed("a time is out of range");
  const WallTime at{std::chrono::seconds(whole)};
  const std::chrono::microseconds fraction(static_cast<std::int32_t>(parts[1].integer) / 1000);
  return Value(micro ? format_micro_time(at + fraction) : format_time(at));
}

// Objects are stored as JSON, so every client gets what upstream shows in that encoding.
Value text_value(std::string_view text) {
  return api::is_utf8(text) ? Value(text) : Value(api::replace_invalid_utf8(text));
}

Result<Value> int_or_string(std::string_view message, Value earlier) {
  SKIFF_TRY(const auto parts, (members<Wire::varint, Wire::varint, Wire::bytes>(message)));
  const auto& [type, number, text] = parts;
  if (type.integer > 1) return malformed("an IntOrString has an unknown type");
  if (type.number != 0 ? type.integer == 1 : earlier.is_string())
    return text.number == 0 && earlier.is_string() ? std::move(earlier) : text_value(text.bytes);
  if (number.number == 0 && earlier.is_int()) return earlier;
  return Value(static_cast<std::int64_t>(static_cast<std::int32_t>(number.integer)));
}

Result<Value> quantity(std::string_view message, Value earlier) {
  SKIFF_TRY(const auto text, one_string(message));
  if (text[0].number == 0) return earlier.is_null() ? Value("0") : std::move(earlier);
  if (earlier.is_string()) SKIFF_CHECK(api::Quantity::parse(earlier.as_string()));
  return text_value(text[0].bytes);
}

Result<Value> list_in_message(std::string_view message) {
  Value out = Value::array();
  Reader reader(message);
  while (!reader.done()) {
    SKIFF_TRY(const Token t, reader.next());
    if (t.number != 1) continue;
    if (t.wire != Wire::bytes) return wrong_type("items");
    out.push_back(text_value(t.bytes));
  }
  return out;
}

Wire wire_of(Kind kind) {
  switch (kind) {
    case Kind::boolean:
    case Kind::int32:
    case Kind::int64:
      return Wire::varint;
    case Kind::number:
      return Wire::fixed64;
    default:
      return Wire::bytes;
  }
}

// The field numbers of the enclosing embedded structs, outermost first.
using Path = std::array<std::uint8_t, 2>;

Result<void> read_fields(const Type& type, std::string_view bytes, Path path, int level,
                         Value& into);

// Reads a union of a JSON schema and its alternative type.
Result<Value> read_union(const Field& f, std::string_view bytes, int level) {
  const Union form = union_of(f);
  const std::uint32_t schema = form == Union::or_bool ? 2 : 1;
  Value out;
  Reader reader(bytes);
  while (!reader.done()) {
    SKIFF_TRY(const Token t, reader.next());
    const bool is_bool = t.number == 1 && form == Union::or_bool;
    if (t.number <= 2 && t.wire != (is_bool ? Wire::varint : Wire::bytes))
      return wrong_type(f.name);
    if (is_bool) {
      if (!out.is_object()) out = t.integer != 0;
    } else if (t.number == 2 && form == Union::or_strings) {
      if (!out.is_array()) out = Value::array();
      out.push_back(text_value(t.bytes));
    } else if (t.number == 1 || t.number == 2) {
      if (level >= kMaxDepth) return malformed("it is nested too deeply");
      Value inner = Value::object();
      SKIFF_CHECK(read_fields(*f.type, t.bytes, {0, 0}, level + 1, inner));
      if (t.number == schema) {
        out = std::move(inner);
        continue;
      }
      if (!out.is_array()) out = Value::array();
      out.push_back(std::move(inner));
    }
  }
  return out;
}

// A message is merged into the `earlier` value of its field.
Result<Value> read_value(const Field& f, Kind kind, const Token& t, int level, Value earlier = {}) {
  if (t.wire != wire_of(kind)) return wrong_type(f.name);
  switch (kind) {
    case Kind::boolean:
      return Value(t.integer != 0);
    case Kind::int32:
      return Value(static_cast<std::int64_t>(static_cast<std::int32_t>(t.integer)));
    case Kind::int64:
      return Value(static_cast<std::int64_t>(t.integer));
    case Kind::number: {
      double d = 0;
      std::memcpy(&d, &t.integer, sizeof d);
      if (!std::isfinite(d)) return malformed("a number is not finite");
      return Value(d);
    }
    case Kind::string:
      return text_value(t.bytes);
    case Kind::bytes:
      return Value(base64_encode(t.bytes));
    case Kind::quantity:
      return quantity(t.bytes, std::move(earlier));
    case Kind::int_or_string:
      return int_or_string(t.bytes, std::move(earlier));
    case Kind::time:
      return timestamp(t.bytes, false);
    case Kind::micro_time:
      return timestamp(t.bytes, true);
    case Kind::any: {
      if (f.type) return read_union(f, t.bytes, level);
      SKIFF_TRY(const auto raw, one_string(t.bytes));
      if (raw[0].number == 0) return earlier;
      if (raw[0].bytes.empty()) return Value();
      return api::parse_json(raw[0].bytes);
    }
    case Kind::list:
      return list_in_message(t.bytes);
    case Kind::object: {
      Value out = earlier.is_object() ? std::move(earlier) : Value::object();
      if (level >= kMaxDepth) return malformed("it is nested too deeply");
      if (f.type) SKIFF_CHECK(read_fields(*f.type, t.bytes, {0, 0}, level + 1, out));
      return out;
    }
    case Kind::duration:
    case Kind::map:  // no built-in kind has either here
      return malformed("unexpected duration or map");
  }
  return Value();
}

Result<void> read_entry(const Field& f, const Token& t, int level, Value& map) {
  if (t.wire != Wire::bytes) return wrong_type(f.name);
  std::string_view key;
  Token last{.wire = wire_of(f.element_kind)};  // an absent value is zero
  for (Reader reader(t.bytes); !reader.done();) {
    SKIFF_TRY(const Token part, reader.next());
    if (part.number == 1 && part.wire != Wire::bytes) return wrong_type(f.name);
    if (part.number == 1) key = part.bytes;
    if (part.number != 2) continue;
    if (last.number != 0) SKIFF_CHECK(read_value(f, f.element_kind, last, level));
    last = part;
  }
  SKIFF_TRY(Value value, read_value(f, f.element_kind, last, level));
  map.set(text_value(key).as_string(), std::move(value));
  return {};
}

// Repeated numbers may be packed into one field.
Result<void> read_element(const Field& f, const Token& t, int level, std::vector<Value>& list) {
  const Wire wire = wire_of(f.element_kind);
  if (t.wire == Wire::bytes && wire == Wire::varint) {
    Reader reader(t.bytes);
    while (!reader.done()) {
      Token one;
      SKIFF_TRY(one.integer, reader.varint());
      SKIFF_TRY(Value v, read_value(f, f.element_kind, one, level));
      list.push_back(std::move(v));
    }
    return {};
  }
  SKIFF_TRY(Value v, read_value(f, f.element_kind, t, level));
  list.push_back(std::move(v));
  return {};
}

// `may_repeat`: `into` may have the field already.
Result<void> read_field(const Field& f, const Token& t, bool may_repeat, int level, Value& into) {
  if (f.kind == Kind::list) return read_element(f, t, level, into.member(f.name).mutable_items());
  if (f.kind == Kind::map) return read_entry(f, t, level, into.member(f.name));
  Value earlier;
  if (Value* found = may_repeat ? into.find(f.name) : nullptr) {
    earlier = std::move(*found);
    into.erase(f.name);
  }
  SKIFF_TRY(Value v, read_value(f, f.kind, t, level, std::move(earlier)));
  // Go writes plain fields even when they are zero; its JSON form leaves them out.
  const bool zero = v.as_string().empty() && v.empty() && !v.as_bool() && v.as_double() == 0 &&
                    !(f.kind == Kind::int_or_string && v.is_string());
  if (!v.is_null() && (f.has_pointer || f.always || !zero)) into.set(f.name, std::move(v));
  return {};
}

Result<void> read_fields(const Type& type, std::string_view bytes, Path path, int level,
                         Value& into) {
  const unsigned depth = path[0] == 0 ? 0 : path[1] == 0 ? 1 : 2;
  const auto embedded_in = [&](const Field& f) { return depth < 2 ? f.embedded_in[depth] : 0U; };
  const Field* previous = type.fields.data();  // most fields arrive in the schema's order
  // Clients write each field once and in ascending order, which saves looking for an earlier value.
  std::uint32_t highest = into.empty() ? 0 : UINT32_MAX;
  Reader reader(bytes);
  while (!reader.done()) {
    SKIFF_TRY(const Token t, reader.next());
    const bool may_repeat = t.number <= highest;
    highest = std::max(highest, t.number);
    const Field* field = find_field(type, previous, [&](const Field& f) {
      return (embedded_in(f) != 0 ? embedded_in(f) : f.number) == t.number &&
             std::equal(path.begin(), path.begin() + depth, f.embedded_in);
    });
    if (field == nullptr) continue;  // unknown fields are skipped
    previous = field;
    if (embedded_in(*field) == 0) {
      SKIFF_CHECK(read_field(*field, t, may_repeat, level, into));
    } else if (t.wire != Wire::bytes) {
      return wrong_type(fmt::format("{}", t.number));
    } else {
      Path inner = path;
      inner[depth] = static_cast<std::uint8_t>(t.number);
      SKIFF_CHECK(read_fields(type, t.bytes, inner, level, into));
    }
  }
  return {};
}

// Go's strings can hold any bytes, and programs put binary values into a Secret's stringData. Moves
// those to `data`, where they would end up anyway. `message` is what `doc` was read from.
Result<void> keep_binary_string_data(const Type& type, std::string_view message, Value& doc) {
  const auto secret = api::edit<api::corev1::Secret>(doc);
  const std::uint32_t number = type.field("stringData")->number;
  for (Reader reader(message); !reader.done();) {
    SKIFF_TRY(const Token entry, reader.next());
    if (entry.number != number) continue;
    SKIFF_TRY(const auto parts, two_strings(entry.bytes));
    const auto& [key, value] = parts;
    if (api::is_utf8(value.bytes) || !api::is_utf8(key.bytes)) continue;
    secret.data().set(key.bytes, base64_encode(value.bytes));
    secret.string_data().erase(key.bytes);
  }
  return {};
}

// The apiVersion and the kind, from all occurrences of the envelope's first field.
Result<std::array<Token, 2>> read_type_meta(std::string_view envelope) {
  std::array<Token, 2> out;
  for (Reader reader(envelope); !reader.done();) {
    SKIFF_TRY(const Token t, reader.next());
    if (t.number != 1) continue;
    SKIFF_TRY(const auto parts, two_strings(t.bytes));
    for (const Token& part : parts) {
      if (part.number != 0) out[part.number - 1] = part;
    }
  }
  return out;
}

}  // namespace

const Type* type_of(std::string_view api_version, std::string_view kind) {
  const auto parsed = api::GroupVersion::parse(api_version);
  if (!parsed) return nullptr;
  const api::GroupVersion& gv = *parsed;
  if (kind == "Status" || kind == "DeleteOptions" || gv.group == "meta.k8s.io") {
    return api::find_type("io.k8s.apimachinery.pkg.apis.meta.v1." + std::string(kind));
  }
  if (const api::Resource* r = api::find_kind(gv.group, gv.version, kind)) return r->type;
  if (kind.ends_with("List")) {
    const std::string_view item = kind.substr(0, kind.size() - 4);
    const api::Resource* r = api::find_kind(gv.group, gv.version, item);
    return r ? api::list_type(*r) : nullptr;
  }
  for (const api::Resource& r : api::resources()) {
    for (const api::Subresource& s : r.subresources) {
      if (s.kind == kind && s.group == gv.group && s.version == gv.version && s.type) return s.type;
    }
  }
  return nullptr;
}

bool supports_resource(const api::Resource& resource) {
  const Field* metadata = resource.type ? resource.type->field("metadata") : nullptr;
  return metadata && metadata->number != 0;
}

Result<Value> parse_body(std::string_view bytes) {
  if (!bytes.starts_with(kMagic)) return malformed("it does not begin with the magic number");
  const std::string_view envelope = bytes.substr(kMagic.size());
  SKIFF_TRY(const auto parts,
            (members<Wire::bytes, Wire::bytes, Wire::bytes, Wire::bytes>(envelope)));
  SKIFF_TRY(const auto type_meta, read_type_meta(envelope));
  const auto& [version, kind] = type_meta;
  const Token& raw = parts[1];
  SKIFF_CHECK(api::GroupVersion::parse(version.bytes));
  const Type* type = type_of(version.bytes, kind.bytes);
  if (!type) {
    return bad_request("no kind \"" + std::string(kind.bytes) + "\" is registered for version \"" +
                       std::string(version.bytes) + "\"");
  }
  Value doc = Value::object();
  SKIFF_CHECK(read_fields(*type, raw.bytes, {0, 0}, 0, doc));
  if (kind.bytes == "Secret") SKIFF_CHECK(keep_binary_string_data(*type, raw.bytes, doc));
  api::edit<api::metav1::TypeMeta>(doc).set_kind(kind.bytes).set_api_version(version.bytes);
  return doc;
}

}  // namespace skiff::apiserver::protobuf
