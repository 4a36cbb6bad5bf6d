// Checks that a CRD schema is structural (KEP-2335), so that every field has a known type before
// any rule runs. Error messages match upstream.
#include <set>

#include "crd/custom.hpp"
#include "crd/rules.hpp"
#include "field_path.hpp"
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

// Where a schema is within the schema of a CRD's version.
struct Position {
  Level level = Level::root;
  int depth = 0;
  // The members that lead here from the enclosing resource, if the first one is its apiVersion,
  // kind or metadata. An empty name stands for an item.
  std::vector<std::string_view> in_meta;
  std::string no_defaults;     // why defaults are forbidden here, if they are
  bool in_map_values = false;  // as upstream, their defaults are not validated

  Position below(Level child_level, std::string_view name) const {
    Position out = *this;
    out.level = child_level;
    ++out.depth;
    if (!in_meta.empty()) out.in_meta.push_back(name);
    return out;
  }
};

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
  void structural(const Path& path, const Value& schema, const Position& position) {
    const Level level = position.level;
    if (position.depth > kMaxSchemaDepth)
      return errors_.forbidden(path, "must not be nested more than 64 deep");
    StepLimit::check_time();
    type(path, schema, level);
    unsupported_features(path, schema);
    list_type(path, schema);
    map_type(path, schema);
    if (level == Level::root || is_embedded(schema)) meta_fields(path, schema, level);
    if (!position.in_meta.empty() && is_embedded(schema)) {
      errors_.forbidden(child(path, "x-kubernetes-embedded-resource"),
                        "must not be used inside of resource meta");
    }
    logical_junctors(path, schema, Junctors::of_field, position.depth);
    if (level == Level::root) declares_fields(path, schema, schema, path, 0);
    custom::check_rules(child(path, "x-kubernetes-validations"), schema["x-kubernetes-validations"],
                        errors_);
    if (schema.has("default")) default_value(child(path, "default"), schema, position);
    children(path, schema, position);
  }

 private:
  enum class Junctors : std::uint8_t { of_field, of_first_all_of, nested };

  void children(const Path& path, const Value& schema, const Position& position) {
    const bool root = position.level == Level::root;
    const Value& properties = schema["properties"];
    for (const Member& m : properties.members()) {
      Position inner = position.below(Level::field, m.name);
      if ((root || is_embedded(schema)) && custom::is_type_or_object_meta(m.name)) {
        inner.in_meta = {m.name};
        if (root) inner.no_defaults = "in top-level " + std::string(m.name);
      }
      structural(key(child(path, "properties"), m.name), m.value, inner);
    }
    if (const Value* additional = schema.find("additionalProperties")) {
      const Path here = child(path, "additionalProperties");
      if (root) errors_.forbidden(here, "must not be used at the root");
      if (!properties.empty() && !(additional->is_bool() && additional->as_bool())) {
        errors_.forbidden(here, "additionalProperties and properties are mutual exclusive");
      }
      Position inner = position.below(Level::field, "*");
      inner.in_map_values = true;
      if (!inner.in_meta.empty())
        inner.no_defaults = "inside additionalProperties applying to object metadata";
      if (additional->is_object()) structural(here, *additional, inner);
    }
    if (const Value& items = schema["items"]; items.is_object())
      structural(child(path, "items"), items, position.below(Level::item, ""));
  }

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
    if (type == "array" && !schema["items"].is_object() && schema["items"].empty())
      errors_.required(child(path, "items"), "must be specified");
  }

  // Rejects JSON Schema features that Kubernetes does not support.
  void unsupported_features(const Path& path, const Value& schema) {
    for (const std::string_view name : {"id", "additionalItems", "patternProperties", "definitions",
                                        "dependencies", "$ref", "$schema"}) {
      if (schema.has(name))
        errors_.forbidden(child(path, name), std::string(name) + " is not supported");
    }
    if (!schema["items"].items().empty())
      errors_.forbidden(child(path, "items"), "items must be a schema object and not an array");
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
          only_names && (m.name == "type" || m.name == "default" || m.name == "properties");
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

  // Schemas in allOf, anyOf, oneOf and not may only constrain values. The exception is the choice
  // between integer and string, directly in a field's anyOf or in the first schema of its allOf.
  void logical_junctors(const Path& path, const Value& schema, Junctors where, int depth) {
    for (const std::string_view list : {"allOf", "anyOf", "oneOf"}) {
      const Value& branches = schema[list];
      if (list == "anyOf" && where != Junctors::nested && is_int_or_string_choice(branches))
        continue;
      for (std::size_t i = 0; i < branches.size(); ++i) {
        const bool first_all_of = where == Junctors::of_field && list == "allOf" && i == 0;
        value_validation(at(child(path, list), i), branches[i], depth + 1,
                         first_all_of ? Junctors::of_first_all_of : Junctors::nested);
      }
    }
    if (const Value& other = schema["not"]; other.is_object())
      value_validation(child(path, "not"), other, depth + 1);
  }

  void value_validation(const Path& path, const Value& schema, int depth,
                        Junctors where = Junctors::nested) {
    if (depth > kMaxSchemaDepth)
      return errors_.forbidden(path, "must not be nested more than 64 deep");
    StepLimit::check_time();
    if (const Value& additional = schema["additionalProperties"];
        additional.is_object() || additional.as_bool()) {
      errors_.forbidden(child(path, "additionalProperties"), "must be undefined to be structural");
    } else if (additional.is_bool() && !schema["properties"].empty()) {
      errors_.forbidden(child(path, "additionalProperties"),
                        "additionalProperties and properties are mutual exclusive");
    }
    for (const auto& [name, reason] :
         {std::pair("type", "must be empty to be structural"),
          std::pair("default", "must be undefined to be structural"),
          std::pair("title", "must be empty to be structural"),
          std::pair("description", "must be empty to be structural"),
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
    logical_junctors(path, schema, where, depth);
    if (const Value& items = schema["items"]; items.is_object())
      value_validation(child(path, "items"), items, depth + 1);
    for (const Member& m : schema["properties"].members()) {
      const Path here = key(child(path, "properties"), m.name);
      if (m.name == "metadata") {
        errors_.forbidden(here, "must not be specified in a nested context");
      }
      value_validation(here, m.value, depth + 1);
    }
  }

  // `structure` must declare the fields that the junctors of `schema` constrain. Upstream checks
  // this only for the junctors of the root.
  void declares_fields(const Path& path, const Value& schema, const Value& structure,
                       const Path& structure_path, int depth) {
    if (depth > kMaxSchemaDepth) return;
    StepLimit::check_time();
    for (const std::string_view list : {"allOf", "anyOf", "oneOf"}) {
      for (std::size_t i = 0; i < schema[list].size(); ++i)
        declares_fields(at(child(path, list), i), schema[list][i], structure, structure_path,
                        depth + 1);
    }
    if (const Value& other = schema["not"]; other.is_object())
      declares_fields(child(path, "not"), other, structure, structure_path, depth + 1);
    if (depth == 0) return;
    const auto check = [&](const Path& step, const Value& constraint, const Value& declared) {
      if (!declared.is_object())
        return errors_.required(child(structure_path, step),
                                "because it is defined in " + child(path, step));
      declares_fields(child(path, step), constraint, declared, child(structure_path, step),
                      depth + 1);
    };
    if (const Value& items = schema["items"]; items.is_object())
      check("items", items, structure["items"]);
    for (const Member& m : schema["properties"].members())
      check(key("properties", m.name), m.value, structure["properties"][m.name]);
  }

  // Checks a resource that has only this default, at the end of `members`.
  bool results_in_valid_meta(const Path& path, const Value& value,
                             std::span<const std::string_view> members) {
    Value resource = value;
    for (auto name = members.rbegin(); name != members.rend(); ++name) {
      resource = name->empty() ? Value::array({std::move(resource)})
                               : Value::object({{*name, std::move(resource)}});
    }
    if (!resource.has("apiVersion")) resource.set("apiVersion", "v1");
    if (!resource.has("kind")) resource.set("kind", "Any");
    const auto report = [&](const std::string& reason) {
      errors_.invalid(path, value, "must result in valid metadata: " + reason);
      return false;
    };
    const Value embedded = Value::object({{"x-kubernetes-embedded-resource", true}});
    if (const auto decoded = custom::prune_default(embedded, resource); !decoded)
      return report(decoded.error().message);
    FieldErrors found;
    custom::validate_embedded(resource, nullptr, found);
    return found.empty() || report(found.causes()[0].field + ": " + found.causes()[0].message);
  }

  void default_value(const Path& path, const Value& schema, const Position& position) {
    if (!position.no_defaults.empty())
      return errors_.forbidden(path, "must not be set " + position.no_defaults);
    if (position.in_map_values) return;
    if (position.level == Level::root && !is_embedded(schema)) {
      Value as_resource = schema;
      as_resource.set("x-kubernetes-embedded-resource", true);
      return default_value(path, as_resource, position);
    }
    const Value& given = schema["default"];
    Value value = given;
    if (!position.in_meta.empty()) {
      if (!results_in_valid_meta(path, given, position.in_meta)) return;
    } else if (const Result<bool> had_unknown = custom::prune_default(schema, value);
               !had_unknown) {
      return errors_.invalid(path, given, had_unknown.error().message);
    } else if (*had_unknown) {
      return errors_.invalid(path, given, "must not have unknown fields");
    }
    FieldErrors found;
    custom::validate_default(schema, value, found);
    // A default must be valid both as a new value and as an unchanged one.
    for (const Value* old : {&std::as_const(value), static_cast<const Value*>(nullptr)}) {
      if (found.empty()) custom::validate_rules(schema, value, old, found, default_budget_);
    }
    custom::add_errors_below(path, found, errors_);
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

void validate_custom_schema(const std::string& path, const Value& schema, FieldErrors& errors,
                            const Value* old) {
  // Returns whether it has reported nothing.
  const auto run = [&](const auto& check) {
    FieldErrors found, existing;
    check(schema, found);
    if (old && !found.empty() && !found.full()) check(*old, existing);
    bool valid = true;
    for (const Cause& cause : found.causes()) {
      const auto same = [&](const Cause& c) {
        return c.field == cause.field && c.message == cause.message;
      };
      if (std::ranges::any_of(existing.causes(), same)) continue;
      errors.add(cause.reason, cause.field, cause.message);
      valid = false;
    }
    return valid;
  };
  // Rules can be type-checked only against a valid schema.
  if (run([&](const Value& one, FieldErrors& out) { Checker(out).structural(path, one, {}); }))
    run([&](const Value& one, FieldErrors& out) { custom::check_rule_types(path, one, out); });
}

}  // namespace skiff::api
