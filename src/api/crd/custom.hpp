// Shared helpers for processing custom resources with their CRD's structural OpenAPI schema.
// A schema is an unstructured JSON Schema document, whose keywords are looked up by name.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include <map>
#include <set>
#include "skiff/api/codec.hpp"
#include "skiff/lib/base/loop_allowance.hpp"
#include "skiff/lib/base/step_limit.hpp"

namespace skiff::api::custom {

// Call it for each value, keyword or rule that is visited, because a schema multiplies the work on
// an object. `more` is in the units of LoopAllowance.
inline void charge_visit(std::size_t more) {
  constexpr std::size_t kWorkPerVisit = 32;
  StepLimit::check_time();
  LoopAllowance::charge(kWorkPerVisit + more);
}

// Schema extension flags.
inline bool preserves_unknown_fields(const Value& schema) {
  return schema["x-kubernetes-preserve-unknown-fields"].as_bool();
}
inline bool is_embedded(const Value& schema) {
  return schema["x-kubernetes-embedded-resource"].as_bool();
}
inline bool is_int_or_string(const Value& schema) {
  return schema["x-kubernetes-int-or-string"].as_bool();
}
// The fields that the server defines in a resource, also in an embedded one.
inline bool is_type_or_object_meta(std::string_view member) {
  return member == "apiVersion" || member == "kind" || member == "metadata";
}
// Returns the schema's format if the current release checks it for the schema's type, else "".
std::string_view checked_format(const Value& schema);
// Returns the schema of the property `name`, else that of additionalProperties, else null.
const Value* schema_of_member(const Value& schema, std::string_view name);

// api::decode for custom resources: prunes and reports unknown fields, drops non-nullable nulls,
// and decodes metadata, including that of embedded resources.
Result<void> decode(const Value& schema, Value& doc, std::vector<std::string>* unknown);

// Prunes the default of `schema` and decodes the metadata in it. Returns whether it had unknown
// fields outside of metadata.
Result<bool> prune_default(const Value& schema, Value& value);

// Fills in the defaults of the schema. If a LoopAllowance stops it, another call does the rest.
void apply_defaults(const Value& schema, Value& doc);

// Finds the element of `old` with the keys of `item`; null where the list has no keys.
class OldItemIndex {
 public:
  OldItemIndex(const Value& list_schema, const Value* old);  // both must outlive this object
  const Value* find(const Value& item) const;

 private:
  std::string key_of(const Value& item) const;
  std::span<const Value> keys_;
  std::map<std::string, const Value*> old_items_;
};
// Compares for equality, ignoring the order of map lists at any depth. `old` may be null.
bool is_unchanged(const Value& schema, const Value& value, const Value* old);

// Validates against the schema, with upstream's messages. Values unchanged from `old` (null on
// create) are not reported (validation ratcheting, KEP-4008).
void validate(const Value& schema, const Value& doc, const Value* old, FieldErrors& errors);
// The same for the default in a schema.
void validate_default(const Value& schema, const Value& value, FieldErrors& errors);
// The same for a write to the status subresource. As upstream, it checks only the status, and not
// the resources that are embedded in it.
void validate_status(const Value& schema, const Value& doc, const Value* old, FieldErrors& errors);
// Validates the apiVersion, kind and metadata of an embedded resource, unless they are as in `old`.
void validate_embedded(const Value& resource, const Value* old, FieldErrors& errors);
// Adds errors whose fields are relative to `path`.
void add_errors_below(const std::string& path, const FieldErrors& relative, FieldErrors& errors);
// Rejects duplicates in set and map lists, unless `old` had duplicates.
void validate_list_types(const Value& schema, const Value& doc, const Value* old,
                         FieldErrors& errors);

// Adds the formats in `schema` that upstream warns of, because it does not check them.
void collect_unrecognized_formats(const Value& schema, std::set<std::string_view>& out);

// Whether the distinct patterns in all of a CRD's `versions` are cheap enough to compile together.
bool patterns_fit_cost_limit(const Value& versions);

}  // namespace skiff::api::custom
