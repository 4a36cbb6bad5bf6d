// Comparing and merging objects field by field, as `skiff history` and `skiff undo` do.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "skiff/api/record.hpp"

namespace skiff::history {

// A difference as a user may see it. A side is absent if the field was added or removed.
struct ShownField {
  std::string path;
  std::optional<std::string> before;
  std::optional<std::string> after;

  void json_fields(api::JsonFields& f) {
    f("path", path);
    f("before", before);
    f("after", after);
  }
};
// With `secret`, only the lengths of confidential values are shown. No value is truncated, but of
// a long text only the changed lines are shown.
std::vector<ShownField> shown_fields(const api::Value& before, const api::Value& after,
                                     bool secret);

// `document` without server-managed fields: managedFields, resourceVersion, generation, selfLink,
// and status.
api::Value without_status_and_versions(api::Value document);

struct Merged {
  api::Value document;
  std::vector<std::string> conflicts;  // the paths that both sides have changed, and differently
};
// Makes the changes from `base` to `changed` in `current`. In a conflict, `changed` wins.
Merged merge_changes(const api::Value& base, const api::Value& changed, const api::Value& current);

}  // namespace skiff::history
