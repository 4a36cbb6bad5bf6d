#include "cel/estimate.hpp"

#include <unordered_map>

namespace skiff::api::cel {
namespace {

using Kind = Type::Kind;

constexpr double kTraversal = 0.1;  // for each character
constexpr double kPattern = 0.25;   // for each character of a regular expression
constexpr std::uint64_t kAccessCheck = 350'000;
constexpr double kMaxFormatRegexLength = 128;

Range traversal(const Range& size) { return size.times(kTraversal); }

enum class Cost : std::uint8_t {
  access,          // an authorizer check
  text,            // one traversal of the first argument
  text_transform,  // the same, with a result of similar length
  text_twice,      // two traversals of the first argument
  elements,        // one traversal of a list and its strings
  comparison,      // linear in the shorter operand
  pattern,         // a regular expression over a text
  substring_search,
  argument_text,   // one traversal of the second argument
  argument_items,  // each element of the second argument
  concatenation,   // of strings and lists
  replace,
  split,
  join,
  format,
  list_copy,     // copies elements of the first argument
  list_flatten,  // copies the elements of nested lists
  list_range,    // the argument gives the length
  list_pairs,    // compares all pairs of elements
  addresses,     // two IP addresses or prefixes, of which one may have to be parsed
};

const std::unordered_map<std::string_view, Cost>& costs() {
  static const std::unordered_map<std::string_view, Cost> all = {
      {"check", Cost::access},
      {"url", Cost::text_transform},
      {"jsonpatch.escapeKey", Cost::text_transform},
      {"lowerAscii", Cost::text_transform},
      {"upperAscii", Cost::text_transform},
      {"substring", Cost::text_transform},
      {"trim", Cost::text_transform},
      {"cidr", Cost::text},
      {"ip", Cost::text},
      {"isIP", Cost::text},
      {"isCIDR", Cost::text},
      {"quantity", Cost::text},
      {"isQuantity", Cost::text},
      {"semver", Cost::text},
      {"isSemver", Cost::text},
      {"format", Cost::text},
      {"bytes", Cost::text_transform},
      {"string", Cost::text_transform},
      {"ip.isCanonical", Cost::text_twice},
      {"isSorted", Cost::elements},
      {"sum", Cost::elements},
      {"min", Cost::elements},
      {"max", Cost::elements},
      {"indexOf", Cost::elements},
      {"lastIndexOf", Cost::elements},
      {"==", Cost::comparison},
      {"!=", Cost::comparison},
      {"<", Cost::comparison},
      {"<=", Cost::comparison},
      {">", Cost::comparison},
      {">=", Cost::comparison},
      {"matches", Cost::pattern},
      {"find", Cost::pattern},
      {"findAll", Cost::pattern},
      {"contains", Cost::substring_search},
      {"startsWith", Cost::argument_text},
      {"endsWith", Cost::argument_text},
      {"in", Cost::argument_items},
      {"+", Cost::concatenation},
      {"replace", Cost::replace},
      {"split", Cost::split},
      {"join", Cost::join},
      {"validate", Cost::format},
      {"slice", Cost::list_copy},
      {"reverse", Cost::list_copy},
      {"flatten", Cost::list_flatten},
      {"lists.range", Cost::list_range},
      {"distinct", Cost::list_pairs},
      {"sort", Cost::list_pairs},
      {"containsIP", Cost::addresses},
      {"containsCIDR", Cost::addresses},
  };
  return all;
}

CallEstimate elements(const ExprInfo& range) {
  const Type& type = *range.type;
  if (type.kind != Kind::list) return {traversal(range.size_or_unknown()), {}};
  const Kind inner = type.inner.empty() ? Kind::dyn : type.inner.front()->kind;
  Range each = Range::exactly(1);
  if (inner == Kind::string || inner == Kind::bytes) each = each + traversal(range.item);
  return {range.size_or_unknown() * each, {}};
}

// Scalars compare in constant time; strings, lists and objects up to the shorter length.
CallEstimate comparison(std::string_view function, const ExprInfo& a, const ExprInfo& b) {
  const bool text = a.type->kind == Kind::string || a.type->kind == Kind::bytes;
  const bool equality = function == "==" || function == "!=";
  const bool is_opaque = a.type->kind == Kind::object && a.type->fields.empty();
  if ((!equality && !text) || is_opaque) return {Range::exactly(1), {}};
  const std::uint64_t shorter = std::min(a.size_or_unknown().max, b.size_or_unknown().max);
  return {traversal({shorter > 0 ? 1U : 0U, shorter}), {}};
}

CallEstimate estimate_concatenation(const ExprInfo& a, const ExprInfo& b) {
  const Kind kind = a.type->kind;
  const Range size = a.size_or_unknown() + b.size_or_unknown();
  if (kind == Kind::list) return {Range::exactly(1), size};
  if (kind == Kind::string || kind == Kind::bytes) return {traversal(size), size};
  return {Range::exactly(1), {}};
}

// Worst case: the shortest pattern matches everywhere and is replaced by the longest string.
CallEstimate estimate_replace(std::span<const ExprInfo> a) {
  const Range text = a[0].size_or_unknown();
  const Range from = a[1].size_or_unknown();
  const Range to = a[2].size_or_unknown();
  Range count;
  Range kept;
  if (from.min == 0) {
    count.max = Range::sum(text.max, 1);
    kept.max = text.max;
  } else if (to.max <= from.min) {
    kept.max = text.max;
  } else {
    count.max = text.max / from.min + (text.max % from.min != 0 ? 1 : 0);
  }
  if (from.max == 0) {
    count.min = Range::sum(text.min, 1);
    kept.min = text.min;
  } else if (from.max <= to.min) {
    kept.min = text.min;
  } else {
    count.min = text.min / from.max + (text.min % from.max != 0 ? 1 : 0);
  }
  return {text.times(2 * kTraversal), count * to + kept};
}

CallEstimate estimate_join(std::span<const ExprInfo> a) {
  const Range items = a[0].size_or_unknown();
  Range size = items * a[0].item;
  if (a.size() > 1) {
    const Range gaps{items.min == 0 ? 0 : items.min - 1, items.max == 0 ? 0 : items.max - 1};
    size = size + a[1].size_or_unknown() * gaps;
  }
  return {traversal(size), size};
}

CallEstimate new_list(const Range& size, double each) {
  constexpr std::uint64_t kCall = 11;  // the call, and an empty list
  return {size.times(each) + Range::exactly(kCall), size};
}

// Returns a literal argument's value, or the worst case `default_value`.
std::uint64_t number_or(std::span<const ExprInfo> a, std::size_t index,
                        std::uint64_t default_value) {
  if (index >= a.size() || !a[index].number) return default_value;
  return static_cast<std::uint64_t>(std::max<std::int64_t>(*a[index].number, 0));
}

CallEstimate list_copy(std::string_view function, std::span<const ExprInfo> a) {
  const Range size = a[0].size_or_unknown();
  if (function != "slice") return new_list(size, 1);
  const std::uint64_t begin = number_or(a, 1, 0);
  const std::uint64_t end = number_or(a, 2, size.max);
  return new_list(Range::exactly(end - std::min(begin, end)), 1);
}

CallEstimate list_pairs(const ExprInfo& list) {
  const Range size = list.size_or_unknown();
  const Kind inner = list.type->inner.empty() ? Kind::dyn : list.type->inner.front()->kind;
  const bool text = inner == Kind::string || inner == Kind::bytes;
  return new_list(size * size, text ? 2 + kTraversal : 2);
}

CallEstimate estimate_cidr_contains(std::string_view function, const ExprInfo& other) {
  const Range bytes{4, 16};
  Range cost = (bytes + bytes).times(kTraversal);
  if (function == "containsCIDR") cost = cost + bytes.times(kTraversal) + Range::exactly(1);
  if (other.type->kind == Kind::string) cost = cost + traversal(other.size_or_unknown());
  return {cost, {}};
}

}  // namespace

bool is_scalar(const Type& t) {
  switch (t.kind) {
    case Kind::boolean:
    case Kind::number:
    case Kind::duration:
    case Kind::integer:
    case Kind::timestamp:
    case Kind::uinteger:
      return true;
    case Kind::optional:
      return is_scalar(*t.inner.front());
    default:
      return false;
  }
}

CallEstimate cost_of_call(std::string_view function, bool method, std::span<const ExprInfo> a) {
  const auto known = costs().find(function);
  if (known == costs().end() || a.empty()) return {Range::exactly(1), {}};
  const Range first = a[0].size_or_unknown();
  const Kind kind = a[0].type->kind;
  switch (known->second) {
    case Cost::access:
      return {Range::exactly(kAccessCheck), {}};
    case Cost::text:
      if (method && function == "ip") break;  // a CIDR holds its address
      return {traversal(first), {}};
    case Cost::text_transform: {
      const bool conversion = function == "string" || function == "bytes";
      if (conversion && !(kind == Kind::string && function == "bytes") &&
          !(kind == Kind::bytes && function == "string")) {
        break;
      }
      if (function == "bytes") return {traversal(first), first * Range{1, 4}};
      if (function == "string") return {traversal(first), Range{first.min / 4, first.max}};
      return {traversal(first), first};
    }
    case Cost::text_twice:
      return {first.times(2 * kTraversal), {}};
    case Cost::elements:
      return elements(a[0]);
    case Cost::comparison:
      return comparison(function, a[0], a[1]);
    case Cost::pattern: {
      const Range text = (first + Range::exactly(1)).times(kTraversal);
      const bool finds = function != "matches";
      return {text * a[1].size_or_unknown().times(kPattern),
              finds ? std::optional<Range>({0, first.max}) : std::nullopt};
    }
    case Cost::substring_search:
      return {traversal(first) * traversal(a[1].size_or_unknown()), {}};
    case Cost::argument_text:
      return {traversal(a[1].size_or_unknown()), {}};
    case Cost::argument_items:
      if (a[1].type->kind != Kind::list) break;
      return {a[1].size_or_unknown(), {}};
    case Cost::concatenation:
      return estimate_concatenation(a[0], a[1]);
    case Cost::replace:
      return estimate_replace(a);
    case Cost::split: {
      const std::uint64_t max_parts =
          a.size() > 2 && a[2].number ? static_cast<std::uint64_t>(*a[2].number) : first.max;
      return {first.times(2 * kTraversal), Range{0, max_parts}};
    }
    case Cost::join:
      return estimate_join(a);
    case Cost::format:
      return {traversal(a[1].size_or_unknown()).times(kMaxFormatRegexLength * kPattern), {}};
    case Cost::list_copy:
      if (kind == Kind::string) break;
      return list_copy(function, a);
    case Cost::list_flatten:
      return new_list(first,
                      static_cast<double>(a.size() > 1 ? number_or(a, 1, Range::kUnbounded) : 1));
    case Cost::list_range:
      return new_list(Range::exactly(number_or(a, 0, Range::kUnbounded)), 1);
    case Cost::list_pairs:
      return list_pairs(a[0]);
    case Cost::addresses:
      return estimate_cidr_contains(function, a[1]);
  }
  return {Range::exactly(1), {}};
}

}  // namespace skiff::api::cel
