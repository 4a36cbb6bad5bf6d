#include "cel/call_cost.hpp"

#include <unordered_map>

#include "cel/signatures.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {
namespace {

using Kind = Type::Kind;
using Operands = std::span<const Operand>;

constexpr double kTraversal = 0.1;  // for each character
constexpr double kPattern = 0.25;   // for each character of a regular expression
constexpr std::uint64_t kAccessCheck = 350'000;
constexpr std::uint64_t kListCall = 1 + kListCost;  // the call, and the list that it makes
constexpr std::uint64_t kMaxAddressBytes = 16;

std::uint64_t traversal(std::uint64_t size, int times = 1) {
  return Range::scale(size, times * kTraversal);
}

std::uint64_t pattern_cost(std::uint64_t text, std::uint64_t pattern) {
  return Range::product(traversal(Range::sum(text, 1)), Range::scale(pattern, kPattern));
}

// A requirement takes at least two characters.
std::uint64_t selector_cost(std::uint64_t size) {
  const std::uint64_t requirements = Range::scale(size, 0.5);
  return Range::sum(kListCost + traversal(size),
                    Range::product(requirements, kListCost + kStructCost));
}

// `parsed`: the characters of an argument that is a string.
std::uint64_t containment_cost(Cost cost, std::uint64_t prefix_bytes, std::uint64_t parsed) {
  const std::uint64_t masking = cost == Cost::contains_cidr ? traversal(prefix_bytes) + 1 : 0;
  return traversal(2 * prefix_bytes) + masking + traversal(parsed);
}

std::uint64_t sets_cost(Cost cost, std::uint64_t a, std::uint64_t b) {
  return Range::sum(1, Range::scale(Range::product(a, b), cost == Cost::sets_twice ? 2 : 1));
}

bool is_text(Kind kind) { return kind == Kind::string || kind == Kind::bytes; }
bool is_text(const Data& d) { return d.is<std::string>() || d.is<Bytes>(); }

// Estimates

CallEstimate estimate_elements(const Operand& range) {
  if (range.type->inner.empty()) return {traversal(range.size().max)};
  const bool text = is_text(range.type->inner.front()->kind);
  return {Range::product(range.size().max, 1 + (text ? traversal(range.item.max) : 0))};
}

CallEstimate estimate_comparison(Operands a) {
  return {traversal(std::min(a[0].size().max, a[1].size().max))};
}

CallEstimate estimate_equality(Operands a) {
  constexpr std::uint64_t kMaxFormatName = 64;
  const std::string& name = a[0].type->name;
  const bool is_library_type = name.starts_with("kubernetes.") || name.starts_with("net.");
  if (!is_library_type || !a[0].type->fields.empty() || name != a[1].type->name)
    return estimate_comparison(a);
  if (name == "kubernetes.NamedFormat") return {traversal(kMaxFormatName)};
  return {name == "kubernetes.URL" && a[1].known_size ? traversal(a[1].size().max) : 1};
}

// Worst case: the shortest pattern matches everywhere and is replaced by the longest string.
CallEstimate estimate_replace(Operands a) {
  const Range text = a[0].size(), from = a[1].size(), to = a[2].size();
  const auto divided = [](std::uint64_t x, std::uint64_t y) {
    const double out = std::ceil(static_cast<double>(x) / static_cast<double>(y));
    return Range::scale(1, out);
  };
  Range count;
  Range kept;
  if (from.min == 0) {
    count.max = Range::sum(text.max, 1);
    kept.max = text.max;
  } else if (to.max <= from.min) {
    kept.max = text.max;
  } else {
    count.max = divided(text.max, from.min);
  }
  if (from.max == 0) {
    count.min = Range::sum(text.min, 1);
    kept.min = text.min;
  } else if (from.max <= to.min) {
    kept.min = text.min;
  } else {
    count.min = divided(text.min, from.max);
  }
  return {traversal(text.max, 2), count * to + kept};
}

CallEstimate estimate_join(Operands a) {
  const Range items = a[0].size();
  Range size = a[0].type->inner.empty() ? Range() : items * a[0].item;
  if (a.size() > 1) {
    const Range gaps{items.min == 0 ? 0 : items.min - 1, items.max == 0 ? 0 : items.max - 1};
    size = size + a[1].size() * gaps;
  }
  return {traversal(size.max), size};
}

CallEstimate new_list(const Range& size, double each) {
  return {Range::sum(Range::scale(size.max, each), kListCall), size};
}

// Returns a literal argument's value, or the worst case `default_value`.
std::uint64_t number_or(const Operand& a, std::uint64_t default_value) {
  return a.number ? static_cast<std::uint64_t>(std::max<std::int64_t>(*a.number, 0))
                  : default_value;
}

// The result of a function that compares all pairs is taken to have one element for each pair.
CallEstimate estimate_list_call(Cost cost, const Signature& overload, Operands a) {
  const Range size = a[0].size();
  switch (cost) {
    case Cost::slice:
      return new_list(Range::exactly(number_or(a[2], size.max) - number_or(a[1], 0)), 1);
    case Cost::flatten:
      return new_list(size,
                      static_cast<double>(a.size() > 1 ? number_or(a[1], Range::kUnbounded) : 1));
    case Cost::range:
      return new_list(Range::exactly(number_or(a[0], Range::kUnbounded)), 1);
    case Cost::distinct:
      return new_list(size * size, 2);
    case Cost::sort: {
      const bool text = is_text(overload.arguments.back()->inner.front()->kind);
      return new_list(size * size, text ? 2 + kTraversal : 2);
    }
    case Cost::reverse:
      return new_list(size, 1);
    case Cost::sets_once:
    case Cost::sets_twice:
      return {sets_cost(cost, size.max, a[1].size().max)};
    default:
      return {};
  }
}

// Charges

std::uint64_t actual_size(const Data& d) {
  if (const auto* o = d.get<Optional>(); o && o->value) return actual_size(*o->value);
  return is_text(d) || is_list(d) || is_map(d) ? size_of(d) : 1;
}

std::uint64_t actual_traversal(const Data& d) {
  if (is_text(d))
    return static_cast<std::uint64_t>(static_cast<double>(text_bytes(d)) * kTraversal);
  if (!is_list(d) && !is_map(d)) return 1;
  std::uint64_t out = 0;
  for (std::size_t i = 0; i < size_of(d); ++i) {
    if (is_list(d)) {
      out += actual_traversal(item_of(d, i));
    } else {
      const Entry e = entry_of(d, i);
      out += actual_traversal(e.key) + actual_traversal(e.value);
    }
  }
  return out;
}

std::uint64_t actual_list_call(std::uint64_t size, double each) {
  return Range::sum(Range::scale(1, std::floor(static_cast<double>(size) * each)), kListCall);
}

std::uint64_t actual_list_cost(Cost cost, std::span<const Data> a) {
  const std::uint64_t size = actual_size(a[0]);
  const auto* number = a.back().get<std::int64_t>();
  const double count = static_cast<double>(std::max<std::int64_t>(number ? *number : 1, 0));
  switch (cost) {
    case Cost::flatten:
      return actual_list_call(size, count);
    case Cost::range:
      return actual_list_call(1, count);
    case Cost::distinct:
    case Cost::sort: {
      const bool text = is_list(a[0]) && size > 0 && is_text(item_of(a[0], 0));
      return actual_list_call(size * size, text ? 2 + kTraversal : 2);
    }
    case Cost::sets_once:
    case Cost::sets_twice:
      return sets_cost(cost, size, actual_size(a[1]));
    default:
      return 0;
  }
}

std::uint64_t prefix_bytes(const Data& cidr) {
  const Opaque* range = opaque_of(cidr, Opaque::Kind::cidr);
  if (!range) return 1;
  const auto bits = parse_integer<unsigned>(range->text.substr(range->text.find('/') + 1));
  return (bits.value_or(0) + 7) / 8;
}

}  // namespace

Cost cost_of(std::string_view function) {
  static const auto costs = [] {
    constexpr std::pair<Cost, std::string_view> kFunctions[] = {
        {Cost::access, "check"},
        {Cost::selector, "fieldSelector labelSelector"},
        {Cost::text, "cidr ip isIP isCIDR quantity isQuantity semver isSemver"},
        {Cost::text_transform, "url jsonpatch.escapeKey lowerAscii upperAscii substring trim"},
        {Cost::text_twice, "ip.isCanonical"},
        {Cost::elements, "isSorted sum min max indexOf lastIndexOf"},
        {Cost::search, "find findAll"},
        {Cost::replace, "replace"},
        {Cost::split, "split"},
        {Cost::join, "join"},
        {Cost::validate, "validate"},
        {Cost::contains_ip, "containsIP"},
        {Cost::contains_cidr, "containsCIDR"},
        {Cost::equals, "=="},
        {Cost::not_equals, "!="},
        {Cost::order, "< <= > >="},
        {Cost::to_bytes, "bytes"},
        {Cost::to_string, "string"},
        {Cost::quote, "strings.quote"},
        {Cost::format, "format"},
        {Cost::match, "matches"},
        {Cost::contains, "contains"},
        {Cost::affix, "startsWith endsWith"},
        {Cost::membership, "in"},
        {Cost::concatenation, "+"},
        {Cost::slice, "slice"},
        {Cost::reverse, "reverse"},
        {Cost::flatten, "flatten"},
        {Cost::range, "lists.range"},
        {Cost::distinct, "distinct"},
        {Cost::sort, "sort"},
        {Cost::sets_once, "sets.contains sets.intersects"},
        {Cost::sets_twice, "sets.equivalent"}};
    std::unordered_map<std::string_view, Cost> out;
    for (const auto& [cost, names] : kFunctions)
      for (const std::string_view name : skiff::split(names, ' ')) out.emplace(name, cost);
    return out;
  }();
  const auto known = costs.find(function);
  return known != costs.end() ? known->second : Cost::unit;
}

CallEstimate estimate_call(Cost cost, const Signature& overload, Operands a) {
  constexpr double kMaxFormatPattern = 128;
  if (a.empty()) return {};
  const Range first = a[0].size(), second = a[std::min<std::size_t>(1, a.size() - 1)].size();
  const Kind kind = overload.arguments.front()->kind, last = overload.arguments.back()->kind;
  const std::uint64_t once = traversal(first.max);
  switch (cost) {
    case Cost::access:
      return {kAccessCheck};
    case Cost::selector:
      return {selector_cost(second.max)};
    case Cost::text:
    case Cost::format:
      return {kind == Kind::string ? once : 1};
    case Cost::text_transform:
      return {once, first};
    case Cost::text_twice:
      return {traversal(first.max, 2)};
    case Cost::elements:
      return estimate_elements(a[0]);
    case Cost::search:
      return {pattern_cost(first.max, second.max), Range{0, first.max}};
    case Cost::replace:
      return estimate_replace(a);
    case Cost::split: {
      const bool limited = a.size() > 2 && a[2].number;
      return {traversal(first.max, 2),
              Range{0, limited ? static_cast<std::uint64_t>(*a[2].number) : first.max}};
    }
    case Cost::join:
      return estimate_join(a);
    case Cost::validate:
      return {Range::scale(traversal(second.max), kMaxFormatPattern * kPattern)};
    case Cost::contains_ip:
    case Cost::contains_cidr:
      return {containment_cost(cost, kMaxAddressBytes, last == Kind::string ? second.max : 0)};
    case Cost::equals:
      return estimate_equality(a);
    case Cost::not_equals:
    case Cost::order:
      return cost == Cost::not_equals || is_text(kind) ? estimate_comparison(a) : CallEstimate();
    case Cost::to_bytes:
      if (kind != Kind::string) return {};
      return {once, Range{first.min, first.max * 4}};  // overflows as in cel-go
    case Cost::to_string:
      if (kind != Kind::bytes) return {};
      return {once, Range{first.min / 4, first.max}};
    case Cost::quote:
      return {once, Range{first.min + 2, first.max * 2 + 2}};
    case Cost::match:
      return {overload.method ? pattern_cost(first.max, second.max) : 1};
    case Cost::contains:
      return {Range::product(once, traversal(second.max))};
    case Cost::affix:
      return {traversal(second.max)};
    case Cost::membership:
      return {last == Kind::list ? Range::scale(second.max, 1) : 1};
    case Cost::concatenation:
      if (kind != Kind::list && !is_text(kind)) return {};
      return {is_text(kind) ? traversal((first + second).max) : 1, first + second};
    default:
      return estimate_list_call(cost, overload, a);
  }
}

std::uint64_t cost_of_arguments(Cost cost, bool method, std::span<const Data> a) {
  switch (cost) {
    case Cost::free:
      return 0;
    case Cost::unit:
      return 1;
    case Cost::access:
      return kAccessCheck;
    case Cost::selector:
      return selector_cost(actual_size(a[1]));
    case Cost::text:
    case Cost::text_transform:
    case Cost::quote:
    case Cost::format:
    case Cost::affix:
      return traversal(actual_size(a[0]));
    case Cost::text_twice:
    case Cost::replace:
    case Cost::split:
      return traversal(actual_size(a[0]), 2);
    case Cost::elements:
      return actual_traversal(a[0]);
    case Cost::search:
    case Cost::match:
      return method ? pattern_cost(actual_size(a[0]), actual_size(a[1])) : 1;
    case Cost::validate:
      return pattern_cost(actual_size(a[1]), format_pattern_size(a[0]));
    case Cost::contains_ip:
    case Cost::contains_cidr:
      return containment_cost(cost, prefix_bytes(a[0]), is_text(a[1]) ? size_of(a[1]) : 0);
    case Cost::equals:
    case Cost::not_equals:
    case Cost::order:
      return traversal(std::min(actual_size(a[0]), actual_size(a[1])));
    case Cost::to_bytes:
      return a[0].is<std::string>() ? traversal(size_of(a[0])) : 1;
    case Cost::to_string:
      return a[0].is<Bytes>() ? traversal(size_of(a[0])) : 1;
    case Cost::contains:
      return traversal(actual_size(a[0])) * traversal(actual_size(a[1]));
    case Cost::membership:
      return is_list(a[1]) ? size_of(a[1]) : 1;
    case Cost::concatenation:
      return is_text(a[0]) ? traversal(actual_size(a[0]) + actual_size(a[1])) : 1;
    default:
      return actual_list_cost(cost, a);
  }
}

std::uint64_t cost_of_result(Cost cost, const Data& result) {
  if (cost == Cost::join) return traversal(actual_size(result), 2);
  return cost == Cost::slice || cost == Cost::reverse ? actual_size(result) + kListCall : 0;
}

}  // namespace skiff::api::cel
