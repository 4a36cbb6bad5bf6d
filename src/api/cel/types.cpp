// Derives CEL types from schemas.
#include "skiff/api/cel_types.hpp"

#include <algorithm>
#include <optional>
#include <set>
#include <unordered_map>

#include "cel/data.hpp"

namespace skiff::api::cel {
namespace {

using Kind = Type::Kind;

// The request size limit bounds values that have no explicit maximum.
constexpr std::uint64_t kMaxRequestBytes = 3 * 1024 * 1024;
constexpr std::uint64_t kMaxTimeBytes = 32;  // the longest durations and dates with time, quoted
constexpr std::uint64_t kDateBytes = 12;

std::shared_ptr<Type> bounded_type(Kind kind, std::uint64_t max_size, std::uint64_t min_bytes) {
  return std::make_shared<Type>(Type{.kind = kind, .max_size = max_size, .min_bytes = min_bytes});
}

std::optional<std::uint64_t> limit(const Value& schema, std::string_view name) {
  const Value* v = schema.find(name);
  if (!v || v->is_null()) return std::nullopt;
  return static_cast<std::uint64_t>(std::max<std::int64_t>(v->as_int(), 0));
}

TypePtr string_type(const Value& schema) {
  const auto& format = schema["format"].as_string();
  const auto length = limit(schema, "maxLength");
  if (format == "byte") return bounded_type(Kind::bytes, length.value_or(kMaxRequestBytes - 2), 2);
  if (format == "duration") return bounded_type(Kind::duration, kMaxTimeBytes, 3);
  if (format == "date") return bounded_type(Kind::timestamp, kDateBytes, kDateBytes);
  if (format == "date-time") return bounded_type(Kind::timestamp, kMaxTimeBytes, 21);
  if (length)
    return bounded_type(Kind::string, *length * 4, 2);  // a character has up to four bytes
  std::uint64_t longest = 0;
  for (const Value& v : schema["enum"].items()) {
    longest = std::max<std::uint64_t>(longest, v.as_string().size());
  }
  return bounded_type(Kind::string, schema["enum"].empty() ? kMaxRequestBytes - 2 : longest, 2);
}

TypePtr type_at(const std::string& name, const Value& schema, bool root);

TypePtr part_type(const std::string& name, const Value& schema) {
  return type_at(name, schema, schema["x-kubernetes-embedded-resource"].as_bool());
}

TypePtr list_type(const std::string& name, const Value& schema) {
  TypePtr items = part_type(name + ".@idx", schema["items"]);
  if (!items) return nullptr;
  const auto maximum = limit(schema, "maxItems");
  auto out = bounded_type(Kind::list,
                          maximum.value_or((kMaxRequestBytes - 2) / (items->min_bytes + 1)), 2);
  out->inner.push_back(std::move(items));
  return out;
}

TypePtr map_type(const std::string& name, const Value& schema) {
  TypePtr type = part_type(name + ".@elem", schema["additionalProperties"]);
  if (!type) return nullptr;
  const auto maximum = limit(schema, "maxProperties");
  auto out =
      bounded_type(Kind::map, maximum.value_or((kMaxRequestBytes - 2) / (type->min_bytes + 6)), 2);
  out->inner = {bounded_type(Kind::string, 0, 0), std::move(type)};
  return out;
}

bool declares_type_and_object_meta(const Value& schema) {
  const Value& properties = schema["properties"];
  const Value& metadata = properties["metadata"]["properties"];
  return properties.has("kind") && properties.has("apiVersion") &&
         metadata["name"]["type"].as_string() == "string" &&
         metadata["generateName"]["type"].as_string() == "string";
}

// kind, apiVersion and the name are accessible regardless of the schema.
void add_type_and_object_meta(Type& object) {
  const TypePtr text = bounded_type(Kind::string, kMaxRequestBytes - 2, 2);
  object.fields.insert_or_assign("kind", text);
  object.fields.insert_or_assign("apiVersion", text);
  auto metadata = bounded_type(Kind::object, 0, 2);
  metadata->name = object.name + ".metadata";
  metadata->fields = {{"name", text}, {"generateName", text}};
  object.fields.insert_or_assign("metadata", std::move(metadata));
}

// Objects at different places have different types, even if their schemas are equal.
TypePtr object_at(const std::string& name, const Value& schema, bool root) {
  constexpr std::size_t kMaxNameBytes = 256;
  auto out = bounded_type(Kind::object, 0, 2);
  out->name = name;
  std::set<std::string_view> required;
  for (const Value& field : schema["required"].items()) required.insert(field.as_string());
  // Long names would be copied into each of their fields.
  const std::string prefix = name.size() <= kMaxNameBytes
                                 ? name
                                 : fmt::format("object{:x}", std::hash<std::string>()(name));
  for (const Member& m : schema["properties"].members()) {
    TypePtr type = part_type((prefix + ".").append(m.name), m.value);
    if (!type) continue;
    const bool is_required = required.contains(m.name);
    if (is_required && !m.value.has("default"))
      out->min_bytes += m.name.size() + type->min_bytes + 4;
    if (auto field = escaped(m.name)) out->fields.emplace(std::move(*field), std::move(type));
  }
  if (root && !declares_type_and_object_meta(schema)) add_type_and_object_meta(*out);
  return out;
}

TypePtr type_at(const std::string& name, const Value& schema, bool root) {
  if (schema["x-kubernetes-int-or-string"].as_bool()) {
    const auto length = limit(schema, "maxLength");
    return bounded_type(Kind::dyn, length ? *length * 4 : kMaxRequestBytes - 2, 1);
  }
  const auto& type = schema["type"].as_string();
  if (type == "array") return list_type(name, schema);
  if (type == "string") return string_type(schema);
  if (type == "boolean") return bounded_type(Kind::boolean, 0, 4);
  if (type == "number") return bounded_type(Kind::number, 0, 1);
  if (type == "integer") return bounded_type(Kind::integer, 0, 1);
  if (type != "object" && !root) return nullptr;
  if (schema["additionalProperties"].is_object()) return map_type(name, schema);
  return object_at(name, schema, root);
}

std::string_view name_of(Kind kind) {
  switch (kind) {
    case Kind::dyn:
      return "dyn";
    case Kind::null:
      return "null_type";
    case Kind::boolean:
      return "bool";
    case Kind::integer:
      return "int";
    case Kind::uinteger:
      return "uint";
    case Kind::number:
      return "double";
    case Kind::string:
      return "string";
    case Kind::bytes:
      return "bytes";
    case Kind::duration:
      return "google.protobuf.Duration";
    case Kind::timestamp:
      return "google.protobuf.Timestamp";
    case Kind::type:
      return "type";
    case Kind::list:
      return "list";
    case Kind::map:
      return "map";
    case Kind::optional:
      return "optional_type";
    case Kind::object:
    case Kind::parameter:
      return "";
  }
  return "";
}

Kind kind_of(api::Kind kind) {
  switch (kind) {
    case api::Kind::string:
    case api::Kind::quantity:
    case api::Kind::duration:
      return Kind::string;
    case api::Kind::boolean:
      return Kind::boolean;
    case api::Kind::int32:
    case api::Kind::int64:
      return Kind::integer;
    case api::Kind::number:
      return Kind::number;
    case api::Kind::bytes:
      return Kind::bytes;
    case api::Kind::time:
    case api::Kind::micro_time:
      return Kind::timestamp;
    default:
      return Kind::dyn;
  }
}

TypePtr element_type(const Field& f, api::Kind kind);

// Cached. In recursive types, such as JSON schemas, the inner reference is dyn.
TypePtr struct_type(const api::Type& type) {
  static thread_local std::unordered_map<const api::Type*, TypePtr> known;
  if (const auto at = known.find(&type); at != known.end()) return at->second;
  known.emplace(&type, plain_type(Kind::dyn));
  auto out = std::make_shared<Type>(Type{.kind = Kind::object, .name = std::string(type.name)});
  for (const Field& f : type.fields) {
    TypePtr field;
    if (f.kind == api::Kind::list || f.kind == api::Kind::map) {
      auto container = std::make_shared<Type>();
      container->kind = f.kind == api::Kind::list ? Kind::list : Kind::map;
      if (container->kind == Kind::map) container->inner.push_back(plain_type(Kind::string));
      container->inner.push_back(element_type(f, f.element_kind));
      field = std::move(container);
    } else {
      field = element_type(f, f.kind);
    }
    if (auto name = escaped(f.name)) out->fields.emplace(std::move(*name), std::move(field));
  }
  known.insert_or_assign(&type, out);
  return out;
}

TypePtr element_type(const Field& f, api::Kind kind) {
  if (kind == api::Kind::object && f.type) return struct_type(*f.type);
  return plain_type(kind_of(kind));
}

}  // namespace

std::string Type::text() const {
  std::string out(name.empty() ? name_of(kind) : std::string_view(name));
  if (inner.empty()) return out;
  out += '(';
  for (std::size_t i = 0; i < inner.size(); ++i) {
    if (i != 0) out += ", ";
    out += inner[i]->text();
  }
  return out + ')';
}

TypePtr plain_type(Kind kind) { return std::make_shared<Type>(Type{.kind = kind}); }

TypePtr container_type(Kind kind, std::vector<TypePtr> inner) {
  return std::make_shared<Type>(Type{.kind = kind, .inner = std::move(inner)});
}

TypePtr optional_type(TypePtr inner) { return container_type(Kind::optional, {std::move(inner)}); }

TypePtr object_type(std::string name, std::map<std::string, TypePtr, std::less<>> fields) {
  return std::make_shared<Type>(
      Type{.kind = Kind::object, .name = std::move(name), .fields = std::move(fields)});
}

TypePtr type_of_schema(const Value& schema, bool root) { return type_at("selfType", schema, root); }

TypePtr type_of(const api::Type& type) { return struct_type(type); }

}  // namespace skiff::api::cel
