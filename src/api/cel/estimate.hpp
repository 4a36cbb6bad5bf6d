// CEL cost estimation: cost and size ranges, and function costs. Follows cel-go's checker/cost.go
// and Kubernetes' library costs. The numbers are part of the API because they decide which rules
// are accepted.
#pragma once

#include <algorithm>
#include <cmath>
#include <cstdint>
#include <limits>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/cel_types.hpp"

namespace skiff::api::cel {

// A minimum and maximum. Arithmetic saturates.
struct Range {
  std::uint64_t min = 0;
  std::uint64_t max = 0;

  static constexpr std::uint64_t kUnbounded = std::numeric_limits<std::uint64_t>::max();
  static Range exactly(std::uint64_t n) { return {n, n}; }
  static Range unknown() { return {0, kUnbounded}; }

  static std::uint64_t sum(std::uint64_t a, std::uint64_t b) {
    return a > kUnbounded - b ? kUnbounded : a + b;
  }
  static std::uint64_t product(std::uint64_t a, std::uint64_t b) {
    return b != 0 && a > kUnbounded / b ? kUnbounded : a * b;
  }
  static std::uint64_t scale(std::uint64_t a, double factor) {
    const double out = std::ceil(static_cast<double>(a) * factor);
    return out >= 18446744073709551615.0 ? kUnbounded : static_cast<std::uint64_t>(out);
  }
  Range operator+(const Range& o) const { return {sum(min, o.min), sum(max, o.max)}; }
  Range operator*(const Range& o) const { return {product(min, o.min), product(max, o.max)}; }
  Range times(double factor) const { return {scale(min, factor), scale(max, factor)}; }
  // The union of both ranges.
  Range operator|(const Range& o) const { return {std::min(min, o.min), std::max(max, o.max)}; }
};

// Static information about a subexpression.
struct ExprInfo {
  TypePtr type;
  Range cost;
  // Its path in the documents ("self", "spec", "@items"); empty for computed values.
  std::vector<std::string> path;
  std::optional<Range> size;           // characters or elements
  std::optional<Range> element;        // element size of a list or map built by the expression
  Range item = Range::unknown();       // element size of a list in the documents
  std::optional<std::int64_t> number;  // of a literal

  Range size_or_unknown() const { return size.value_or(Range::unknown()); }
};

// Numbers, times and the like, whose size is one.
bool is_scalar(const Type& type);

struct CallEstimate {
  Range cost;  // without the arguments
  std::optional<Range> size;
};
// For a method, the receiver is the first argument.
CallEstimate cost_of_call(std::string_view function, bool method,
                          std::span<const ExprInfo> arguments);

}  // namespace skiff::api::cel
