// Validation helpers shared by ResourceClaims and ResourceSlices.
#pragma once

#include <cstdint>
#include <set>
#include <string>

#include "validation/validation.hpp"

namespace skiff::api::devices {

inline constexpr std::size_t kMaxConditions = 4;  // binding conditions per device

// Checks the list's length, calls `each(path, item)` for its elements, and rejects duplicates by
// `key_of`.
template <class Key, class Each>
void validate_unique(FieldErrors& errors, const Path& path, const Value& list, std::size_t limit,
                     Key&& key_of, Each&& each) {
  if (!check_max_items(errors, path, list, limit)) return;
  std::set<std::string> seen;
  std::size_t index = 0;
  for (const Value& item : list.items()) {
    const Path here = at(path, index++);
    each(here, item);
    const std::string key = key_of(item);
    if (!seen.insert(key).second) errors.duplicate(here, key);
  }
}
inline std::string itself(const Value& text) { return text.as_string(); }
inline std::string name_of(const Value& item) { return item["name"].as_string(); }

void check_driver(FieldErrors& errors, const Path& path, const Value& name);
void check_pool_name(FieldErrors& errors, const Path& path, const Value& name);
// Validates an attribute or capacity name: "cores", "gpu.example.com/cores".
void check_qualified_name(FieldErrors& errors, const Path& path, std::string_view name);
// bindingConditions and bindingFailureConditions of `device`.
void check_binding_conditions(FieldErrors& errors, const Path& path, const Value& device);

// Validates a pod's spec.resourceClaims and its containers' references to them.
void validate_pod_claims(FieldErrors& errors, const Path& path, const Value& spec);

std::span<const KindRule> claim_rules();
std::span<const KindRule> slice_rules();

}  // namespace skiff::api::devices
