// The difference between two documents, as field paths with old and new values.
#pragma once

#include <string>
#include <vector>

#include "skiff/features/history/fields.hpp"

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

// The field that uniquely identifies the elements in each of the lists, or "".
std::string_view find_merge_key(std::initializer_list<const api::Value*> lists);
// The value of `field` that identifies `element` in its list, or "" if it has none.
std::string merge_key_value(const api::Value& element, std::string_view field);
// The paths of an object's member and of a list's element, as in a Difference.
std::string member_path(const std::string& path, std::string_view name);
std::string element_path(const std::string& path, std::string_view field, std::string_view id);

// Prints one line per difference, like "  spec.replicas: 1 -> 3" with a Unicode arrow. Long texts
// are compared by lines, and long values are cut around their first difference. With `secret`, only
// the lengths of confidential values are shown.
std::string diff_text(const std::vector<Difference>& differences, bool secret);

// Whether the field of a Secret at this path may hold its values. That includes all annotations,
// because kubectl and other tools keep a copy of the object in one.
bool is_confidential(std::string_view path);
inline constexpr const char* kHiddenValue = "(secret)";
// `secret` with kHiddenValue for each value of its data and annotations.
api::Value with_hidden_values(api::Value secret);

// What is shown of a new object, as a difference from an empty one.
api::Value without_type_and_metadata(api::Value document);

}  // namespace skiff::history
