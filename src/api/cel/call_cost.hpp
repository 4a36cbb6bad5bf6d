// What a call of a CEL function costs, as estimated and as charged. Follows cel-go and Kubernetes'
// libraries. The numbers are part of the API, because they decide which rules and objects are
// accepted.
#pragma once

#include <algorithm>
#include <cmath>
#include <cstdint>
#include <limits>
#include <optional>
#include <span>
#include <string_view>

#include "cel/data.hpp"
#include "skiff/api/cel_types.hpp"

namespace skiff::api::cel {

struct Signature;

enum class Cost : std::uint8_t {
  free,
  unit,
  // By the function's name
  access,          // an authorizer check
  selector,        // parses a label or field selector
  text,            // one traversal of the first argument
  text_transform,  // the same, with a result of similar length
  text_twice,      // two traversals of the first argument
  elements,        // one traversal of a list and its strings
  search,          // a regular expression, with a part of the text as the result
  replace,
  split,
  join,
  validate,
  contains_ip,
  contains_cidr,
  equals,
  not_equals,
  // By overload: at run time, these cost one unit if the static types match several
  order,
  to_bytes,
  to_string,
  quote,
  format,
  match,
  contains,
  affix,
  membership,
  concatenation,
  slice,
  reverse,
  flatten,
  range,
  distinct,
  sort,
  sets_once,
  sets_twice,
};
Cost cost_of(std::string_view function);

// The cost of creating a value.
inline constexpr std::uint64_t kListCost = 10, kMapCost = 30, kStructCost = 40;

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

// What is known of an argument before evaluation.
struct Operand {
  const Type* type = nullptr;
  std::optional<Range> known_size;     // characters or elements
  Range item = Range::unknown();       // the size of the elements of a list in the documents
  std::optional<std::int64_t> number;  // of a literal

  Range size() const { return known_size.value_or(Range::unknown()); }
};

struct CallEstimate {
  std::uint64_t cost = 1;  // the highest, without that of the arguments
  std::optional<Range> size;
};
// For a method, the receiver is the first argument.
CallEstimate estimate_call(Cost cost, const Signature& overload,
                           std::span<const Operand> arguments);

// The charge before a call, and the one after it for the size of its result.
std::uint64_t cost_of_arguments(Cost cost, bool method, std::span<const Data> arguments);
std::uint64_t cost_of_result(Cost cost, const Data& result);

}  // namespace skiff::api::cel
