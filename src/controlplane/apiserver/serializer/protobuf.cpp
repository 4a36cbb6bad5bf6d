#include "serializer/protobuf.hpp"

#include <cmath>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/object.hpp"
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

// The last field `number` of a small message; an absent one reads as zero.
Result<Token> member(std::string_view message, std::uint32_t number) {
  Reader reader(message);
  Token found;
  while (!reader.done()) {
    SKIFF_TRY(const Token t, reader.next());
    if (t.number == number) found = t;
  }
  return found;
}

Result<Value> timestamp(std::string_view message, bool micro) {
  if (message.empty()) return Value();
  SKIFF_TRY(const Token seconds, member(message, 1));
  SKIFF_TRY(const Token nanos, member(message, 2));
  const auto whole = static_cast<std::int64_t>(seconds.integer);
  constexpr std::int64_t kYear10000 = 253'402'300'800;
  if (whole < -62'135'596'800 || whole >= kYear10000) return malformed("a time is out of range");
  const WallTime at{std::chrono::seconds(whole) +
                    std::chrono::microseconds(static_cast<std::int64_t>(nanos.integer) / 1000)};
  return Value(micro ? format_micro_time(at) : format_time(at));
}

// Objects are stored as JSON, so every client gets what upstream shows in that encoding.
Value text_value(std::string_view text) {
  return api::is_utf8(text) ? Value(text) : Value(api::replace_invalid_utf8(text));
}

Result<Value> int_or_string(std::string_view message) {
  SKIFF_TRY(const Token type, member(message, 1));
  if (type.integer == 0) {
    SKIFF_TRY(const Token number, member(message, 2));
    return Value(static_cast<std::int64_t>(static_cast<std::int32_t>(number.integer)));
  }
  SKIFF_TRY(const Token text, member(message, 3));
  return text_value(text.bytes);
}

Result<Value> list_in_message(std::string_view message) {
  Value out = Value::array();
  Reader reader(message);
  while (!reader.done()) {
    SKIFF_TRY(const Token t, reader.next());
    if (t.number != 1) continue;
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
    if (t.number == 1 && form == Union::or_bool) {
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

Result<Value> read_value(const Field& f, Kind kind, const Token& t, int level) {
  if (t.wire != wire_of(kind))
    return malformed("field " + std::string(f.name) + " has a wrong type");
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
    case Kind::quantity: {
      SKIFF_TRY(const Token text, member(t.bytes, 1));
      return text_value(text.bytes.empty() ? std::string_view("0") : text.bytes);
    }
    case Kind::int_or_string:
      return int_or_string(t.bytes);
    case Kind::time:
      return timestamp(t.bytes, false);
    case Kind::micro_time:
      return timestamp(t.bytes, true);
    case Kind::any: {
      if (f.type) return read_union(f, t.bytes, level);
      SKIFF_TRY(const Token raw, member(t.bytes, 1));
      if (raw.bytes.empty()) return Value();
      return api::parse_json(raw.bytes);
    }
    case Kind::list:
      return list_in_message(t.bytes);
    case Kind::object: {
      Value out = Value::object();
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
  if (t.wire != Wire::bytes) return malformed("field " + std::string(f.name) + " has a wrong type");
  std::string_view key;
  Value value = f.element_kind == Kind::object ? Value::object() : Value("");
  Reader reader(t.bytes);
  while (!reader.done()) {
    SKIFF_TRY(const Token part, reader.next());
    if (part.number == 1) key = part.bytes;
    if (part.number == 2) {
      SKIFF_TRY(value, read_value(f, f.element_kind, part, level));
    }
  }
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

Result<void> read_field(const Field& f, const Token& t, int level, Value& into) {
  if (f.kind == Kind::list) return read_element(f, t, level, into.member(f.name).mutable_items());
  if (f.kind == Kind::map) return read_entry(f, t, level, into.member(f.name));
  SKIFF_TRY(Value v, read_value(f, f.kind, t, level));
  // Go writes plain fields even when they are zero; its JSON form leaves them out.
  const bool zero = v.as_string().empty() && v.empty() && !v.as_bool() && v.as_double() == 0;
  if (!v.is_null() && (f.has_pointer || f.always || !zero)) into.set(f.name, std::move(v));
  return {};
}

Result<void> read_fields(const Type& type, std::string_view bytes, Path path, int level,
                         Value& into) {
  const unsigned depth = path[0] == 0 ? 0 : path[1] == 0 ? 1 : 2;
  const auto embedded_in = [&](const Field& f) { return depth < 2 ? f.embedded_in[depth] : 0U; };
  const Field* previous = type.fields.data();  // most fields arrive in the schema's order
  Reader reader(bytes);
  while (!reader.done()) {
    SKIFF_TRY(const Token t, reader.next());
    const Field* field = find_field(type, previous, [&](const Field& f) {
      return (embedded_in(f) != 0 ? embedded_in(f) : f.number) == t.number &&
             std::equal(path.begin(), path.begin() + depth, f.embedded_in);
    });
    if (field == nullptr) continue;  // unknown fields are skipped
    previous = field;
    if (embedded_in(*field) == 0) {
      SKIFF_CHECK(read_field(*field, t, level, into));
    } else if (t.wire == Wire::bytes) {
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
    SKIFF_TRY(const Token key, member(entry.bytes, 1));
    SKIFF_TRY(const Token value, member(entry.bytes, 2));
    if (api::is_utf8(value.bytes) || !api::is_utf8(key.bytes)) continue;
    secret.data().set(key.bytes, base64_encode(value.bytes));
    secret.string_data().erase(key.bytes);
  }
  return {};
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
  SKIFF_TRY(const Token meta, member(envelope, 1));
  SKIFF_TRY(const Token raw, member(envelope, 2));
  SKIFF_TRY(const Token version, member(meta.bytes, 1));
  SKIFF_TRY(const Token kind, member(meta.bytes, 2));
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
