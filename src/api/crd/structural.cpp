// Checks that a CRD schema is structural (KEP-2335), so that every field has a known type before
// any rule runs. Error messages match upstream.
#include <set>

#include "crd/custom.hpp"
#include "crd/rules.hpp"
#include "field_path.hpp"
#include "formats/openapi.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/regex.hpp"
#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/base/step_limit.hpp"

namespace skiff::api {
namespace {

using custom::is_embedded;
using custom::is_int_or_string;
using custom::preserves_unknown_fields;

constexpr int kMaxSchemaDepth = 64;

enum class Level : std::uint8_t { root, item, field };

bool is_atomic_item(const Value& items) {
  const auto& type = items["type"].as_string();
  if (type == "array") {
    const auto& list = items["x-kubernetes-list-type"].as_string();
    return list.empty() || list == "atomic";
  }
  return type != "object" || items["x-kubernetes-map-type"].as_string() == "atomic";
}

class Checker {
 public:
  explicit Checker(FieldErrors& errors) : errors_(errors) {}

  // Checks a schema that defines a field's structure.
  void structural(const Path& path, const Value& schema, Level level, int depth) {
    if (depth > kMaxSchemaDepth)
      return errors_.forbidden(path, "must not be nested more than 64 deep");
    StepLimit::check_time();
    type(path, schema, level);
    unsupported_features(path, schema);
    list_type(path, schema);
    map_type(path, schema);
    if (level == Level::root || is_embedded(schema)) meta_fields(path, schema, level);
    logical_junctors(path, schema, schema, path, depth);
    custom::check_rules(child(path, "x-kubernetes-validations"), schema["x-kubernetes-validations"],
                        errors_);
    if (schema.has("default")) default_value(path, schema);

    const Value& properties = schema["properties"];
    for (const Member& m : properties.members()) {
      structural(key(child(path, "properties"), m.name), m.value, Level::field, depth + 1);
    }
    if (const Value* additional = schema.find("additionalProperties")) {
      const Path here = child(path, "additionalProperties");
      if (level == Level::root) errors_.forbidden(here, "must not be used at the root");
      if (!properties.empty() && !(additional->is_bool() && additional->as_bool())) {
        errors_.forbidden(here, "additionalProperties and properties are mutual exclusive");
      }
      if (additional->is_object()) structural(here, *additional, Level::field, depth + 1);
    }
    if (const Value& items = schema["items"]; items.is_object()) {
      structural(child(path, "items"), items, Level::item, depth + 1);
    }
  }

 private:
  void type(const Path& path, const Value& schema, Level level) {
    const Path here = child(path, "type");
    const auto& type = schema["type"].as_string();
    static const std::vector<std::string> kTypes = {"array",  "boolean", "integer",
                                                    "number", "object",  "string"};
    if (type == "null") {
      errors_.forbidden(here, "type cannot be set to null, use nullable as an alternative");
    } else if (!type.empty() && std::find(kTypes.begin(), kTypes.end(), type) == kTypes.end()) {
      errors_.not_supported(here, type, kTypes);
    }
    if (is_embedded(schema) && type != "object") {
      const char* reason = "must be object if x-kubernetes-embedded-resource is true";
      type.empty() ? errors_.required(here, reason) : errors_.invalid(here, type, reason);
    } else if (type.empty() && !is_int_or_string(schema) && !preserves_unknown_fields(schema)) {
      errors_.required(here, level == Level::root   ? "must not be empty at the root"
                             : level == Level::item ? "must not be empty for specified array items"
                                                    : "must not be empty for specified object "
                                                      "fields");
    }
    if (level == Level::root && !type.empty() && type != "object") {
      errors_.invalid(here, type, "must be object at the root");
    }
    if (level == Level::root && schema["nullable"].as_bool()) {
      errors_.forbidden(child(path, "nullable"), "nullable cannot be true at the root");
    }
    if (type == "array" && !schema["items"].is_object()) {
      if (schema["items"].is_array()) {
        errors_.forbidden(child(path, "items"), "items must be a schema object and not an array");
      } else {
        errors_.required(child(path, "items"), "must be specified");
      }
    }
  }

  // Rejects JSON Schema features that Kubernetes does not support.
  void unsupported_features(const Path& path, const Value& schema) {
    for (const std::string_view name : {"id", "additionalItems", "patternProperties", "definitions",
                                        "dependencies", "$ref", "$schema"}) {
      if (schema.has(name))
        errors_.forbidden(child(path, name), std::string(name) + " is not supported");
    }
    if (const auto& format = schema["format"].as_string();
        !format.empty() && !is_known_openapi_format(format))
      errors_.warn("unrecognized format " + to_json(schema["format"]));
    if (schema["uniqueItems"].as_bool()) {
      errors_.forbidden(child(path, "uniqueItems"),
                        "uniqueItems cannot be set to true since the runtime complexity becomes "
                        "quadratic");
    }
    const Value& preserves = schema["x-kubernetes-preserve-unknown-fields"];
    const Path preserves_path = child(path, "x-kubernetes-preserve-unknown-fields");
    if (preserves.is_bool() && !preserves.as_bool()) {
      errors_.invalid(preserves_path, preserves, "must be true or undefined");
    }
    if (is_int_or_string(schema)) {
      constexpr const char* kMessage = "must be false if x-kubernetes-int-or-string is true";
      if (preserves_unknown_fields(schema)) errors_.invalid(preserves_path, true, kMessage);
      if (is_embedded(schema)) {
        errors_.invalid(child(path, "x-kubernetes-embedded-resource"), true, kMessage);
      }
    }
    pattern(path, schema);
  }

  void pattern(const Path& path, const Value& schema) {
    const auto& pattern = schema["pattern"].as_string();
    if (pattern.empty()) return;
    if (const std::string reason = Regex::cached(pattern, RegexUse::schema)->error();
        !reason.empty()) {
      errors_.invalid(child(path, "pattern"), pattern,
                      "must be a valid regular expression, but isn't: " + reason);
    }
  }

  void map_type(const Path& path, const Value& schema) {
    const Value& value = schema["x-kubernetes-map-type"];
    if (value.is_null()) return;
    const auto& type = schema["type"].as_string();
    if (type != "object") {
      const char* reason = "must be object if x-kubernetes-map-type is specified";
      type.empty() ? errors_.required(child(path, "type"), reason)
                   : errors_.invalid(child(path, "type"), type, reason);
    }
    if (value.as_string() != "atomic" && value.as_string() != "granular") {
      errors_.not_supported(child(path, "x-kubernetes-map-type"), value, {"atomic", "granular"});
    }
  }

  void list_type(const Path& path, const Value& schema) {
    const Value& value = schema["x-kubernetes-list-type"];
    const auto& list = value.as_string();
    const Path here = child(path, "x-kubernetes-list-type");
    const Value& keys = schema["x-kubernetes-list-map-keys"];
    if (!keys.empty() && list != "map") {
      const char* reason = "must be map if x-kubernetes-list-map-keys is non-empty";
      value.is_null() ? errors_.required(here, reason) : errors_.invalid(here, value, reason);
    }
    if (value.is_null()) return;
    const auto& type = schema["type"].as_string();
    const Value& items = schema["items"];
    if (type != "array") {
      const char* reason = "must be array if x-kubernetes-list-type is specified";
      type.empty() ? errors_.required(child(path, "type"), reason)
                   : errors_.invalid(child(path, "type"), type, reason);
    } else if (list == "set" && !is_atomic_item(items)) {
      const bool array = items["type"].as_string() == "array";
      errors_.invalid(
          child(path, array ? "items.x-kubernetes-list-type" : "items.x-kubernetes-map-type"),
          items[array ? "x-kubernetes-list-type" : "x-kubernetes-map-type"],
          "must be atomic as item of a list with x-kubernetes-list-type=set");
    }
    if (list != "atomic" && list != "set" && list != "map") {
      errors_.not_supported(here, value, {"atomic", "set", "map"});
    }
    if ((list == "set" || list == "map") && items["nullable"].as_bool()) {
      errors_.forbidden(child(path, "items.nullable"),
                        "cannot be nullable when x-kubernetes-list-type is " + list);
    }
    if (list == "map") map_keys(path, keys, items);
  }

  void map_keys(const Path& path, const Value& keys, const Value& items) {
    const Path here = child(path, "x-kubernetes-list-map-keys");
    if (keys.empty()) {
      errors_.required(here, "must not be empty if x-kubernetes-list-type is map");
    }
    if (items["type"].as_string() != "object") {
      return errors_.invalid(child(path, "items.type"), items["type"].as_string(),
                             "must be object if parent array's x-kubernetes-list-type is map");
    }
    std::set<std::string_view> required;
    for (const Value& name : items["required"].items()) required.insert(name.as_string());
    std::set<std::string> seen;
    for (const Value& name : keys.items()) {
      if (!seen.insert(name.as_string()).second) {
        errors_.invalid(here, keys, "must not contain duplicate entries");
      }
      const Value* property = items["properties"].find(name.as_string());
      if (!property) {
        errors_.invalid(here, keys, "entries must all be names of item properties");
        continue;
      }
      const Path at_property = key(child(path, "items.properties"), name.as_string());
      const auto& type = (*property)["type"].as_string();
      if (type == "array" || type == "object") {
        errors_.invalid(child(at_property, "type"), type,
                        "must be a scalar type if parent array's x-kubernetes-list-type is map");
      }
      if (!required.contains(name.as_string()) && !property->has("default")) {
        errors_.required(child(at_property, "default"),
                         "this property is in x-kubernetes-list-map-keys, so it must have a "
                         "default or be a required property");
      }
      if ((*property)["nullable"].as_bool()) {
        errors_.forbidden(child(at_property, "nullable"),
                          "this property is in x-kubernetes-list-map-keys, so it cannot be "
                          "nullable");
      }
    }
  }

  // kind, apiVersion and metadata are the same for every resource; a schema can barely constrain
  // them.
  void meta_fields(const Path& path, const Value& schema, Level level) {
    const Value& properties = schema["properties"];
    const Path here = child(path, "properties");
    for (const std::string_view name : {"kind", "apiVersion"}) {
      const Value* property = properties.find(name);
      if (property && (*property)["type"].as_string() != "string") {
        errors_.invalid(child(key(here, name), "type"), (*property)["type"].as_string(),
                        "must be string");
      }
    }
    if (is_embedded(schema)) {
      if (schema.has("additionalProperties")) {
        errors_.forbidden(child(path, "additionalProperties"),
                          "must not be used if x-kubernetes-embedded-resource is set");
      }
      if (!preserves_unknown_fields(schema) && properties.empty()) {
        errors_.required(here,
                         "must not be empty if x-kubernetes-embedded-resource is true without "
                         "x-kubernetes-preserve-unknown-fields");
      }
    }
    const Value* metadata = properties.find("metadata");
    if (!metadata) return;
    if ((*metadata)["type"].as_string() != "object") {
      errors_.invalid(child(key(here, "metadata"), "type"), (*metadata)["type"].as_string(),
                      "must be object");
    }
    if (level != Level::root) return;
    bool only_names = true;
    for (const Member& m : metadata->members()) {
      only_names =
          only_names && (m.name == "type" || m.name == "description" || m.name == "properties");
    }
    for (const Member& m : (*metadata)["properties"].members()) {
      only_names = only_names && (m.name == "name" || m.name == "generateName");
    }
    if (!only_names) {
      errors_.forbidden(key(here, "metadata"),
                        "must not specify anything other than name and generateName, but metadata "
                        "is implicitly specified");
    }
  }

  static bool is_int_or_string_choice(const Value& any) {
    const auto choices = any.items();
    return choices.size() == 2 && choices[0].size() == 1 && choices[1].size() == 1 &&
           choices[0]["type"].as_string() == "integer" &&
           choices[1]["type"].as_string() == "string";
  }

  // Schemas in allOf, anyOf, oneOf and not may only constrain fields that `structure` defines.
  void logical_junctors(const Path& path, const Value& schema, const Value& structure,
                        const Path& structure_path, int depth) {
    if (depth > kMaxSchemaDepth)
      return errors_.forbidden(path, "must not be nested more than 64 deep");
    for (const std::string_view list : {"allOf", "anyOf", "oneOf"}) {
      const Value& branches = schema[list];
      if (list == "anyOf" && is_int_or_string_choice(branches)) continue;
      std::size_t index = 0;
      for (const Value& s : branches.items()) {
        value_validation(at(child(path, list), index++), s, structure, structure_path, depth + 1);
      }
    }
    if (const Value& other = schema["not"]; other.is_object()) {
      value_validation(child(path, "not"), other, structure, structure_path, depth + 1);
    }
  }

  void value_validation(const Path& path, const Value& schema, const Value& structure,
                        const Path& structure_path, int depth) {
    StepLimit::check_time();
    for (const auto& [name, reason] :
         {std::pair("type", "must be empty to be structural"),
          std::pair("default", "must be undefined to be structural"),
          std::pair("title", "must be empty to be structural"),
          std::pair("description", "must be empty to be structural"),
          std::pair("additionalProperties", "must be undefined to be structural"),
          std::pair("x-kubernetes-list-type", "must be undefined to be structural"),
          std::pair("x-kubernetes-map-type", "must be undefined to be structural"),
          std::pair("x-kubernetes-list-map-keys", "must be empty to be structural"),
          std::pair("x-kubernetes-validations", "must be empty to be structural")}) {
      if (schema.has(name)) errors_.forbidden(child(path, name), reason);
    }
    for (const char* name : {"nullable", "x-kubernetes-preserve-unknown-fields",
                             "x-kubernetes-embedded-resource", "x-kubernetes-int-or-string"}) {
      if (schema[name].as_bool()) {
        errors_.forbidden(child(path, name), "must be false to be structural");
      }
    }
    unsupported_features(path, schema);
    logical_junctors(path, schema, structure, structure_path, depth);
    if (const Value& items = schema["items"]; items.is_object()) {
      nested_value_validation(child(path, "items"), items, structure.find("items"),
                              child(structure_path, "items"), depth);
    }
    for (const Member& m : schema["properties"].members()) {
      const Path here = key(child(path, "properties"), m.name);
      if (m.name == "metadata") {
        errors_.forbidden(here, "must not be specified in a nested context");
      }
      nested_value_validation(here, m.value, structure["properties"].find(m.name),
                              key(child(structure_path, "properties"), m.name), depth);
    }
  }

  void nested_value_validation(const Path& path, const Value& schema, const Value* structure,
                               const Path& structure_path, int depth) {
    if (!structure) return errors_.required(structure_path, "because it is defined in " + path);
    value_validation(path, schema, *structure, structure_path, depth + 1);
  }

  void default_value(const Path& path, const Value& schema) {
    const Value& value = schema["default"];
    const Path here = child(path, "default");
    Value pruned = Value::object({{"v", value}});
    // Wrapped in an object, because kind, apiVersion and metadata are special at the root.
    Value wrapper = Value::object({{"properties", Value::object({{"v", schema}})}});
    std::vector<std::string> unknown;
    (void)custom::decode(wrapper, pruned, &unknown);
    // The server defines the metadata fields, regardless of the schema.
    std::erase_if(unknown,
                  [](const std::string& u) { return u.find(".metadata.") != std::string::npos; });
    if (path.find("properties[metadata]") != Path::npos) unknown.clear();
    if (!unknown.empty()) return errors_.invalid(here, value, "must not have unknown fields");
    FieldErrors inner;
    custom::validate(schema, value, nullptr, inner);
    if (inner.empty()) custom::validate_rules(schema, value, nullptr, inner, default_budget_);
    for (const Cause& c : inner.causes()) errors_.invalid(here, value, c.message);
  }

  FieldErrors& errors_;
  std::uint64_t default_budget_ = custom::kObjectBudget;  // for the rules of all defaults
};

void collect_patterns(const Value& value, std::set<std::string_view>& out) {
  for (const Value& item : value.items()) collect_patterns(item, out);
  for (const Member& m : value.members()) {
    if (m.name == "pattern" && m.value.is_string()) out.insert(m.value.as_string());
    collect_patterns(m.value, out);
  }
}

}  // namespace

bool custom::patterns_fit_cost_limit(const Value& versions) {
  constexpr std::size_t kMaxCost = 10'000'000, kMaxParsingCost = kMaxCost / 4;
  std::set<std::string_view> patterns;
  collect_patterns(versions, patterns);
  // A pattern that is too expensive by itself is not compiled, and gets an error of its own.
  std::erase_if(patterns, [](std::string_view p) { return min_regex_cost(p) > kMaxRegexCost; });
  Budget parsing(kMaxParsingCost), total(kMaxCost);
  for (const std::string_view pattern : patterns) {
    if (!parsing.spend(min_regex_cost(pattern))) return false;
  }
  constexpr std::size_t kFixedCost = 200;
  return std::ranges::all_of(patterns, [&](std::string_view pattern) {
    return total.spend(kFixedCost + Regex::cached(pattern, RegexUse::schema)->cost());
  });
}

void validate_custom_schema(const std::string& path, const Value& schema, FieldErrors& errors) {
  const std::size_t before = errors.causes().size();
  Checker(errors).structural(path, schema, Level::root, 0);
  // Rules can be type-checked only against a valid schema.
  if (!errors.full() && errors.causes().size() == before)
    custom::check_rule_types(path, schema, errors);
}

}  // namespace skiff::api
