// Validates custom objects: the order of the checks, and the rules that are not in their schema.
#include <algorithm>

#include "crd/custom.hpp"
#include "crd/rules.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/views/apiextensions.hpp"
#include "skiff/lib/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

// Returns the value at a path of the scale subresource, or the first one on the way to it that is
// not an object. Null if that is absent, or as in the old object.
const Value* changed_scale_field(const Subject& s, const std::vector<std::string>& members,
                                 bool& is_reached) {
  const Value *value = members.empty() ? nullptr : &s.doc, *old = s.old;
  is_reached = true;
  for (const std::string& name : members) {
    if (!value || value->is_null()) return nullptr;
    is_reached = value->is_object();
    if (!is_reached) break;
    value = value->find(name);
    old = old ? old->find(name) : nullptr;
  }
  return value && old && *value == *old ? nullptr : value;
}

void validate_scale_replicas(const Subject& s, const std::vector<std::string>& members) {
  bool is_reached = false;
  const Value* count = changed_scale_field(s, members, is_reached);
  if (!count) return;
  if (!is_reached || count->as_int(-1) < 0) {
    s.errors.invalid("." + join(members, "."), *count, "should be a non-negative integer");
  } else if (count->as_int() > INT32_MAX) {
    s.errors.invalid("." + join(members, "."), *count,
                     "should be less than or equal to 2147483647");
  }
}

void validate_scale_selector(const Subject& s, const std::vector<std::string>& members) {
  bool is_reached = false;
  const Value* selector = changed_scale_field(s, members, is_reached);
  if (selector && (!is_reached || !selector->is_string()))
    s.errors.invalid("." + join(members, "."), *selector, "should be a string");
}

bool has_validation_rules(const Value& schema) {
  if (!schema.is_object()) return false;
  custom::charge_visit(0);
  const apiextensionsv1::JSONSchemaProps props(schema);
  return !props.x_kubernetes_validations().empty() || has_validation_rules(props.items()) ||
         has_validation_rules(props.additional_properties()) ||
         std::ranges::any_of(props.properties().members(), has_validation_rules, &Member::value);
}

}  // namespace

void custom::validate_embedded(const Value& resource, const Value* old, FieldErrors& errors) {
  const auto changed = [&](std::string_view name) {
    return !old || (*old)[name] != resource[name];
  };
  for (const char* name : {"apiVersion", "kind"}) {
    const String& text = resource[name].as_string();
    charge_visit(text.size());
    if (!resource.has(name)) {
      errors.required(name);
    } else if (text.empty()) {
      errors.invalid(name, text, "must not be empty");
    }
  }
  const metav1::PartialObjectMetadata object(resource);
  if (changed("apiVersion") && std::ranges::count(object.api_version().view(), '/') > 1)
    errors.invalid("apiVersion", object.api_version(), "must have at most one '/'");
  if (changed("kind") && !object.kind().empty()) {
    for (const std::string& message : dns1035_label_errors(lower(object.kind())))
      errors.invalid("kind", object.kind(),
                     "may have mixed case, but should otherwise match: " + message);
  }
  charge_visit(object.metadata().json().footprint());
  if (!changed("metadata")) return;
  FieldErrors found;
  validate_metadata({.namespaced = !object.ns().empty(), .verbs = kGet}, resource, nullptr, found);
  for (const Cause& c : found.causes()) {
    const bool only_lacks_name = c.field == "metadata.name" && object.name().empty();
    if (!only_lacks_name) errors.add(c.reason, c.field, c.message);
  }
}

void validate_custom_resource(const Subject& s) {
  const Value& schema = *s.resource.type->schema;
  const CompiledCrd& crd = *s.resource.custom;
  if (s.subresource == "status") {
    custom::validate_status(schema, s.doc, s.old, s.errors);
  } else {
    custom::validate(schema, s.doc, s.old, s.errors);
  }
  validate_scale_replicas(s, crd.spec_replicas);
  validate_scale_replicas(s, crd.status_replicas);
  validate_scale_selector(s, crd.label_selector);
  custom::validate_list_types(schema, s.doc, s.old, s.errors);
  // CEL rules assume that fields are present, of the right type and within their size limits.
  const bool well_formed =
      !s.errors.full() && std::ranges::all_of(s.errors.causes(), [](const Cause& c) {
        return c.reason == "FieldValueInvalid" || c.reason == "FieldValueDuplicate" ||
               c.reason == "FieldValueForbidden";
      });
  std::uint64_t budget = custom::kObjectBudget;
  if (well_formed) {
    custom::validate_rules(schema, s.doc, s.old, s.errors, budget);
  } else if (has_validation_rules(schema)) {
    s.errors.invalid("<nil>", nullptr,
                     "some validation rules were not checked because the object was invalid; "
                     "correct the existing errors to complete validation");
  }
}

}  // namespace skiff::api
