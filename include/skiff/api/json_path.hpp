// The Kubernetes dialect of JSONPath (documentation, "JSONPath Support"): `.spec.replicas`,
// `.status.conditions[?(@.type=="Ready")].status`, `.spec.containers[*].name`, `[0]`, `[-1]`,
// `[1:3]`, `..name`, `.metadata.annotations['example\.com/x']`. Enclosing braces are optional.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/budget.hpp"

namespace skiff::api {

class JsonPath {
 public:
  // Fails with bad_request on a syntax error. Limits: 64 steps, filters nested 8 deep.
  static Result<JsonPath> parse(std::string_view text);

  // Returns all matching values in order. A step without a match yields no values.
  std::vector<const Value*> find(const Value& root) const;
  // The same for a path from another user, which can match a value exponentially often. Spends 16
  // for each value that it visits and 1 for each byte that it compares. Returns no values once
  // `budget` is exceeded.
  std::vector<const Value*> find(const Value& root, Budget& budget) const;

  // Returns the member names if the path consists only of members (`.spec.replicas`); else empty.
  std::vector<std::string> members() const;

 private:
  friend class JsonPathParser;
  struct Filter;
  struct Step {
    enum class Type : std::uint8_t { member, index, slice, all, descend, filter };
    Type type = Type::member;
    std::string name;
    std::optional<std::int64_t> from;  // for an index step, the index
    std::optional<std::int64_t> to;
    std::int64_t stride = 1;
    std::shared_ptr<const Filter> filter;
  };
  void apply_step(const Step& step, const Value& value, std::vector<const Value*>& out,
                  Budget& budget) const;

  std::vector<Step> steps_;
};

}  // namespace skiff::api
