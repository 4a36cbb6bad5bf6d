// OpenAPI definitions for CRDs: the CRD's schema plus the fields common to all objects.
#include "openapi/schema.hpp"
#include "skiff/api/crd.hpp"

namespace skiff::apiserver::openapi {
namespace {

using api::Value;

constexpr std::string_view kObjectMeta = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta";
constexpr std::string_view kListMeta = "io.k8s.apimachinery.pkg.apis.meta.v1.ListMeta";
constexpr std::string_view kPreserveUnknown = "x-kubernetes-preserve-unknown-fields";
constexpr std::string_view kEmbedded = "x-kubernetes-embedded-resource";

Value text_property(std::string_view description) {
  return Value::object({{"type", "string"}, {"description", description}});
}

Value described_reference(Dialect dialect, std::string_view type, std::string_view description) {
  Value out = reference(dialect, type);
  if (dialect == Dialect::v3) out = Value::object({{"allOf", Value::array({std::move(out)})}});
  out.set("description", description);
  return out;
}

void add_type_and_metadata(Dialect dialect, Value& properties, std::string_view metadata) {
  properties.set(
      "apiVersion",
      text_property(
          "APIVersion defines which schema this object follows: a group and its version."));
  properties.set("kind", text_property("The kind of this object, in CamelCase."));
  properties.set("metadata",
                 described_reference(dialect, metadata,
                                     "Standard object's metadata: name, labels and the like."));
}

void for_each_child(Value& schema, const std::function<void(Value&)>& f) {
  if (Value* properties = schema.find("properties")) {
    for (api::Member& m : properties->mutable_members()) f(m.value);
  }
  for (const std::string_view part : {"items", "additionalProperties"}) {
    if (Value* child = schema.find(part); child && child->is_object()) f(*child);
  }
}

// Removes constructs that OpenAPI v2 cannot express, and constraints that would make kubectl reject
// valid objects.
void reduce_to_v2(Value& schema) {
  for (const std::string_view name : {"allOf", "anyOf", "oneOf", "not"}) schema.erase(name);
  const bool nullable = schema["nullable"].as_bool();
  const bool preserves_unknown = schema[kPreserveUnknown].as_bool();
  if (nullable || preserves_unknown) {
    for (const std::string_view name : {"items", "properties"}) schema.erase(name);
    if (nullable || schema["type"].as_string() == "object") schema.erase("type");
    schema.erase("nullable");
  }
  if (schema["type"].as_string() == "array" && !schema.has("items")) schema.erase("type");
  if (Value* required = schema.find("required")) {
    std::erase_if(required->mutable_items(), [&](const Value& name) {
      return schema["properties"][name.as_string()]["nullable"].as_bool();
    });
    if (required->empty() || schema["additionalProperties"]["nullable"].as_bool())
      schema.erase("required");
  }
  for_each_child(schema, reduce_to_v2);
}

// Adds the anyOf that x-kubernetes-int-or-string stands for, for clients that lack the extension.
void unfold_int_or_string(Value& schema) {
  for_each_child(schema, unfold_int_or_string);
  if (!schema["x-kubernetes-int-or-string"].as_bool()) return;
  const Value choice =
      Value::array({Value::object({{"type", "integer"}}), Value::object({{"type", "string"}})});
  if (schema["anyOf"] == choice || schema["allOf"][std::size_t{0}]["anyOf"] == choice) return;
  if (!schema.has("anyOf")) {
    schema.set("anyOf", choice);
    return;
  }
  std::vector<Value>& all = schema.member("allOf").mutable_items();
  all.insert(all.begin(), Value::object({{"anyOf", choice}}));
}

void complete_embedded_resources(Dialect dialect, Value& schema) {
  for_each_child(schema, [&](Value& child) { complete_embedded_resources(dialect, child); });
  if (!schema[kEmbedded].as_bool() ||
      (dialect == Dialect::v2 && schema[kPreserveUnknown].as_bool()))
    return;
  add_type_and_metadata(dialect, schema.member("properties"), kObjectMeta);
  Value& required = schema.member("required");
  for (const std::string_view name : {"kind", "apiVersion"}) {
    const auto existing = required.items();
    if (std::ranges::find(existing, Value(name)) == existing.end()) required.push_back(name);
  }
}

Value group_version_kind(const api::Resource& r, std::string_view kind) {
  return Value::array(
      {Value::object({{"group", r.group}, {"kind", kind}, {"version", r.version}})});
}

void add_selectable_fields(const api::Resource& r, Value& schema) {
  for (const auto& s : r.custom->selectable)
    schema.member("x-kubernetes-selectable-fields")
        .push_back(Value::object({{"fieldPath", s.label}}));
}

Value object_schema(Dialect dialect, const api::Resource& r, std::string_view crd) {
  Value out = api::schema_with_descriptions(r, crd);
  if (dialect == Dialect::v2 && out[kPreserveUnknown].as_bool()) {
    out = Value::object({{"type", "object"}});  // listing any property would forbid all others
  } else {
    dialect == Dialect::v2 ? reduce_to_v2(out) : unfold_int_or_string(out);
    complete_embedded_resources(dialect, out);
    add_type_and_metadata(dialect, out.member("properties"), kObjectMeta);
  }
  out.set("x-kubernetes-group-version-kind", group_version_kind(r, r.kind));
  add_selectable_fields(r, out);
  return out;
}

Value list_schema(Dialect dialect, const api::Resource& r) {
  Value items = Value::object({{"type", "array"}, {"items", reference(dialect, r.type->name)}});
  items.set("description", "List of " + std::string(r.plural) + ".");
  Value properties = Value::object();
  add_type_and_metadata(dialect, properties, kListMeta);
  properties.set("items", std::move(items));
  Value out = Value::object({{"type", "object"}, {"required", Value::array({"items"})}});
  out.set("description", std::string(r.custom->list_kind) + " is a list of " + std::string(r.kind));
  out.set("properties", std::move(properties));
  out.set("x-kubernetes-group-version-kind", group_version_kind(r, r.custom->list_kind));
  add_selectable_fields(r, out);
  return out;
}

}  // namespace

void add_custom_definitions(Dialect dialect, const CustomResources& custom, Value& definitions) {
  for (const auto& [r, crd] : custom) {
    definitions.set(r->type->name, object_schema(dialect, *r, crd->value));
    definitions.set(api::definition_name(r->group, r->version, r->custom->list_kind),
                    list_schema(dialect, *r));
  }
}

}  // namespace skiff::apiserver::openapi
