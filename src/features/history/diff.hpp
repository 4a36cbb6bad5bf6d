// The difference between two documents, as field paths with old and new values.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::history {

struct Difference {
  std::string path;                    // spec.template.spec.containers[name=web].image
  const api::Value* before = nullptr;  // null: the field was added
  const api::Value* after = nullptr;   // null: it was removed
};

// Returns the differences in document order. List elements are matched by name (or key, port, ...)
// if it is unique, else by position. The values point into the documents.
std::vector<Difference> differences(const api::Value& before, const api::Value& after);
std::vector<Difference> differences(const api::Value&& before, const api::Value& after) = delete;
std::vector<Difference> differences(const api::Value& before, const api::Value&& after) = delete;
std::vector<Difference> differences(const api::Value&& before, const api::Value&& after) = delete;

// Prints one line per difference, like "  spec.replicas: 1 -> 3" with a Unicode arrow. Long values
// are truncated. With `secret`, only the lengths of confidential values are shown.
std::string diff_text(const std::vector<Difference>& differences, bool secret);

// Whether the field of a Secret at this path may hold its values. That includes all annotations,
// because kubectl and other tools keep a copy of the object in one.
bool is_confidential(std::string_view path);
inline constexpr const char* kHiddenValue = "(secret)";
// `secret` with kHiddenValue for each value of its data and annotations.
api::Value with_hidden_values(api::Value secret);

// `document` without server-managed fields: managedFields, resourceVersion, generation, selfLink,
// and status.
api::Value without_status_and_versions(api::Value document);
// What is shown of a new object, as a difference from an empty one.
api::Value without_type_and_metadata(api::Value document);

}  // namespace skiff::history
