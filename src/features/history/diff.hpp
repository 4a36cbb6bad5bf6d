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
// are truncated. With `secret`, only the lengths of data and stringData values are shown.
std::string diff_text(const std::vector<Difference>& differences, bool secret);

// `document` without server-managed fields: managedFields, resourceVersion, generation, selfLink,
// and status.
api::Value without_status_and_versions(api::Value document);

}  // namespace skiff::history
