#include "openapi/convert.hpp"

#include <algorithm>

namespace skiff::apiserver::openapi {
namespace {

using api::Value;

// Copies the members that both versions have: those in `names`, and the extensions.
Value common_members(const Value& from, std::initializer_list<std::string_view> names) {
  Value out = Value::object();
  for (const api::Member& m : from.members()) {
    const std::string_view name = m.name;
    if (name.starts_with("x-") || std::ranges::count(names, name) > 0) out.set(name, m.value);
  }
  return out;
}

Value map_members(const Value& object, const auto& convert) {
  Value out = object.is_object() ? object : Value::object();
  for (api::Member& m : out.mutable_members()) m.value = convert(m.value);
  return out;
}

// "#/definitions/A" is "#/components/schemas/A", and "#/parameters/b" "#/components/parameters/b".
Value v3_reference(const Value& holder) {
  constexpr std::string_view kSchemas = "#/definitions/";
  std::string target = holder["$ref"].as_string();
  if (target.starts_with(kSchemas)) target.replace(0, kSchemas.size(), "#/schemas/");
  if (target.starts_with("#/")) target.insert(1, "/components");
  return Value::object({{"$ref", target}});
}

Value v3_schema(const Value& schema) {
  if (!schema.is_object()) return schema;
  Value out = Value::object();
  for (const api::Member& m : schema.members()) {
    if (m.name == "properties") {
      out.set(m.name, map_members(m.value, v3_schema));
    } else if (m.name == "items" || m.name == "additionalProperties") {
      out.set(m.name, v3_schema(m.value));
    } else if (m.name != "$ref") {
      out.set(m.name, m.value);
    }
  }
  if (!schema.has("$ref")) return out;
  if (out.empty()) return v3_reference(schema);
  out.set("allOf", Value::array({v3_reference(schema)}));  // v3 ignores a reference's siblings
  return out;
}

// Each media type repeats the schema.
Value v3_content(const Value& schema, const Value& media_types) {
  constexpr std::size_t kMaxMediaTypes = 16;
  Value out = Value::object();
  for (const Value& type : media_types.items()) {
    if (out.size() == kMaxMediaTypes) break;
    out.set(type.as_string(), Value::object({{"schema", v3_schema(schema)}}));
  }
  return out;
}

Value v3_parameter(const Value& parameter) {
  if (parameter.has("$ref")) return v3_reference(parameter);
  Value out = common_members(parameter, {"name", "in", "description", "required"});
  out.set("schema", parameter.has("schema")
                        ? v3_schema(parameter["schema"])
                        : common_members(parameter, {"type", "format", "uniqueItems"}));
  return out;
}

Value v3_response(const Value& response, const Value& media_types) {
  if (response.has("$ref")) return v3_reference(response);
  Value out = common_members(response, {"description"});
  if (response.has("schema")) out.set("content", v3_content(response["schema"], media_types));
  return out;
}

Value v3_operation(const Value& operation) {
  Value out =
      common_members(operation, {"description", "summary", "tags", "operationId", "deprecated"});
  for (const Value& parameter : operation["parameters"].items()) {
    if (parameter["in"].as_string() == "body") {
      out.member("requestBody")
          .set("content", v3_content(parameter["schema"], operation["consumes"]));
    } else {
      out.member("parameters").push_back(v3_parameter(parameter));
    }
  }
  out.set("responses", map_members(operation["responses"], [&](const Value& response) {
            return v3_response(response, operation["produces"]);
          }));
  return out;
}

Value v3_path(const Value& path) {
  Value out = common_members(path, {});
  for (const char* method : {"get", "put", "post", "delete", "options", "head", "patch"}) {
    if (path.has(method)) out.set(method, v3_operation(path[method]));
  }
  for (const Value& parameter : path["parameters"].items())
    out.member("parameters").push_back(v3_parameter(parameter));
  return out;
}

}  // namespace

Value to_v3(const Value& v2) {
  Value out = common_members(v2, {"info", "externalDocs"});
  out.set("openapi", "3.0.0");
  out.set("paths", map_members(v2["paths"], v3_path));
  Value& components = out.member("components");
  components.set("schemas", map_members(v2["definitions"], v3_schema));
  components.set("parameters", map_members(v2["parameters"], v3_parameter));
  components.set("responses", map_members(v2["responses"], [&](const Value& response) {
                   return v3_response(response, v2["produces"]);
                 }));
  return out;
}

}  // namespace skiff::apiserver::openapi
