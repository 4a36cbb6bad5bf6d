// The Kubernetes dialect of JSONPath (documentation, "JSONPath Support"), as client-go evaluates it
// when keys may be missing: `.spec.replicas`, `.status.conditions[?(@.type=="Ready")].status`,
// `.spec.containers[*].name`, `[0]`, `[-1]`, `[1:3]`, `[0,2]`, `..name`,
// `.metadata.annotations['example\.com/x']`. Enclosing braces are optional.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/budget.hpp"

namespace skiff::api {

// Immutable, and cheap to copy. The values that it finds belong to the document or, for a literal,
// to the path.
class JsonPath {
 public:
  JsonPath();  // matches the root
  // Fails with bad_request on a syntax error. Limits: 256 steps, brackets nested 8 deep.
  static Result<JsonPath> parse(std::string_view text);

  // Returns all matching values in order. A missing member yields no values. Fails with bad_request
  // for an index beyond a list, a subscript of anything but a list, or a comparison of different
  // types.
  Result<std::vector<const Value*>> evaluate(const Value& root) const;
  // The same, but returns no values instead of failing.
  std::vector<const Value*> find(const Value& root) const;
  // The same for a path from another user, which can match a value exponentially often. Spends 16
  // for each value that it visits and 1 for each byte that it compares. Returns no values once
  // `budget` is exceeded.
  std::vector<const Value*> find(const Value& root, Budget& budget) const;

  // Returns the member names if the path consists only of members (`.spec.replicas`); else empty.
  std::vector<std::string> members() const;

  struct Step;

 private:
  explicit JsonPath(std::vector<Step> steps);

  std::shared_ptr<const std::vector<Step>> steps_;
};

}  // namespace skiff::api
