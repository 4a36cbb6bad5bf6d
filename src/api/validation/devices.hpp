// Validation helpers shared by ResourceClaims and ResourceSlices.
#pragma once

#include <functional>
#include <set>
#include <string>

#include "skiff/api/views/resource.hpp"
#include "validation/validation.hpp"

namespace skiff::api::devices {

inline constexpr std::size_t kMaxBindingConditions = 4;  // binding conditions per device

// Checks the list's length, calls `each(path, item)` for its elements, and rejects duplicates by
// `key_of`.
template <class T, class Key, class Each>
void validate_set(FieldErrors& errors, const Path& path, ListView<T> list, std::size_t limit,
                  Key&& key_of, Each&& each) {
  if (!check_max_items(errors, path, list, limit)) return;
  std::set<std::string> seen;
  for (const auto& [here, item] : elements(path, list)) {
    each(here, item);
    const std::string key = std::invoke(key_of, item);
    if (!seen.insert(key).second) errors.duplicate(here, key);
  }
}

void check_driver(FieldErrors& errors, const Path& path, std::string_view name);
void check_pool_name(FieldErrors& errors, const Path& path, std::string_view name);
// Validates an attribute or capacity name: "cores", "gpu.example.com/cores".
void check_attribute_name(FieldErrors& errors, const Path& path, std::string_view name);
// `path` is that of the device or allocation result that has both lists.
void check_binding_conditions(FieldErrors& errors, const Path& path,
                              ListView<std::string> conditions,
                              ListView<std::string> failure_conditions);

// Validates a pod's spec.resourceClaims and its containers' references to them.
void validate_pod_claims(FieldErrors& errors, const Path& path, corev1::PodSpec spec);

extern const KindRules kClaimRules;
extern const KindRules kSliceRules;

}  // namespace skiff::api::devices
