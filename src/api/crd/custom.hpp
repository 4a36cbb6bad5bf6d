// Shared helpers for processing custom resources with their CRD's structural OpenAPI schema.
// Schemas are represented as documents.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/codec.hpp"

namespace skiff::api::custom {

// Marks of a schema.
inline bool keeps_unknown(const Value& schema) {
  return schema["x-kubernetes-preserve-unknown-fields"].as_bool();
}
inline bool is_embedded(const Value& schema) {
  return schema["x-kubernetes-embedded-resource"].as_bool();
}
inline bool is_int_or_string(const Value& schema) {
  return schema["x-kubernetes-int-or-string"].as_bool();
}
// The schema of a member: of the property by that name, else that of additional ones; null: none.
const Value* schema_of_member(const Value& schema, std::string_view name);

// api::decode for a custom type: removes and reports what the schema does not know, drops nulls
// that may not be, decodes metadata (also of embedded resources).
Result<void> decode(const Value& schema, Value& doc, std::vector<std::string>* unknown);

// Fills in the defaults of the schema.
void apply_defaults(const Value& schema, Value& doc);

// The element of `old` with the keys of `item`; null where the list has no keys.
const Value* counterpart(const Value& list_schema, const Value& item, const Value* old);
// Equal, but for the order of a list with keys. `old` may be null.
bool is_unchanged(const Value& schema, const Value& value, const Value* old);

// The rules of the schema, in upstream's words. Where `old` (null on create) has the same value at
// the same place it is not complained about: an object may stay as it was when rules tighten
// (KEP-4008).
void validate(const Value& schema, const Value& doc, const Value* old, FieldErrors& errors);
// Lists that are sets or maps have no element twice, unless `old` had.
void validate_list_types(const Value& schema, const Value& doc, const Value* old,
                         FieldErrors& errors);

// Whether `text` is what an OpenAPI format says; unknown formats accept everything.
bool has_format(std::string_view format, const std::string& text);
// A regular expression in RE2's syntax, as Go has it. matches() is false for a pattern that is
// none.
bool matches(const std::string& pattern, std::string_view text);
// What is wrong with a pattern; empty: nothing.
std::string pattern_error(const std::string& pattern);

}  // namespace skiff::api::custom
