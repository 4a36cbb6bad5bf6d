// CEL list, set, optional and math functions from cel-go's and Kubernetes' libraries.
#include <fmt/format.h>

#include <cmath>

#include "cel/functions.hpp"
#include "skiff/lib/base/architecture.hpp"

namespace skiff::api::cel {

Result<Data> text_index_of(EvalContext& context, Arguments arguments, bool last);

namespace {

template <bool last>
Result<Data> list_index_of(EvalContext& context, Arguments a) {
  if (!is_list(a[0])) return text_index_of(context, a, last);
  const std::vector<Data> items = items_of(a[0]);
  context.charge_cost(items.size());
  std::int64_t found = -1;
  for (std::size_t i = 0; i < items.size() && (last || found < 0); ++i) {
    if (equal(items[i], a[1])) found = static_cast<std::int64_t>(i);
  }
  return Data(found);
}

Result<Data> is_sorted(EvalContext& context, const std::vector<Data>& items) {
  context.charge_cost(items.size());
  for (std::size_t i = 1; i < items.size(); ++i) {
    const auto order = compare(items[i - 1], items[i]);
    if (!order) return no_overload();
    if (*order > 0) return Data(false);
  }
  return Data(true);
}

Result<Data> sum(EvalContext& context, const std::vector<Data>& items) {
  const Function plus = find_function("+", false, 2);
  std::optional<Data> total;
  for (const Data& d : items) {
    if (!context.charge_cost(1)) break;
    if (!total) {
      total = d;
      continue;
    }
    const std::array pair{*total, d};
    SKIFF_TRY(total, plus(context, pair));
  }
  return total ? *total : Data(std::int64_t{0});
}

// Accepts a list or multiple arguments.
template <bool greatest>
Result<Data> min_or_max(EvalContext& context, Arguments a) {
  std::vector<Data> items =
      a.size() == 1 && is_list(a[0]) ? items_of(a[0]) : std::vector<Data>(a.begin(), a.end());
  if (items.empty())
    return evaluation_error(greatest ? "max called on empty list" : "min called on empty list");
  context.charge_cost(items.size());
  Data best = items.front();
  for (const Data& d : items) {
    const auto order = compare(d, best);
    if (!order) return no_overload();
    if (greatest ? *order > 0 : *order < 0) best = d;
  }
  return best;
}

Result<Data> distinct(EvalContext& context, const std::vector<Data>& items) {
  if (!charge_pairs(context, items)) return cost_limit_error();
  std::vector<Data> out;
  for (const Data& d : items) {
    const bool known = std::ranges::any_of(out, [&](const Data& o) { return equal(o, d); });
    if (!known) out.push_back(d);
  }
  return make_list(std::move(out));
}

// Returns false at the cost limit. Recursion is bounded by the depth limit of values.
bool flatten_into(EvalContext& context, std::vector<Data>& out, const Data& list,
                  std::int64_t depth) {
  for (Data& d : items_of(list)) {
    if (!context.charge_cost(1)) return false;
    if (depth == 0 || !is_list(d)) {
      out.push_back(std::move(d));
    } else if (!flatten_into(context, out, d, depth - 1)) {
      return false;
    }
  }
  return true;
}

Result<Data> flatten(EvalContext& context, Arguments a) {
  const std::int64_t* depth = a.size() > 1 ? a[1].get<std::int64_t>() : nullptr;
  if (!is_list(a[0]) || (a.size() > 1 && !depth)) return no_overload();
  if (depth && *depth < 0) return evaluation_error("level must be non-negative");
  std::vector<Data> out;
  if (!flatten_into(context, out, a[0], depth ? *depth : 1)) return cost_limit_error();
  return make_list(std::move(out));
}

Result<Data> range(EvalContext& context, std::int64_t end) {
  if (end > 0 && !context.charge_cost(clamp_size(end))) return cost_limit_error();
  std::vector<Data> out;
  for (std::int64_t i = 0; i < end; ++i) out.emplace_back(i);
  return make_list(std::move(out));
}

template <bool last>
Result<Data> first_or_last(EvalContext&, std::vector<Data> items) {
  if (items.empty()) return Data(Optional{});
  return make_optional(std::move(last ? items.back() : items.front()));
}

// Returns the present values of a list of optionals.
Result<Data> unwrap(EvalContext& context, const std::vector<Data>& items) {
  std::vector<Data> out;
  for (const Data& d : items) {
    const auto* o = d.get<Optional>();
    if (!o) return no_overload();
    if (!context.charge_cost(1)) return cost_limit_error();
    if (o->value) out.push_back(*o->value);
  }
  return make_list(std::move(out));
}

Result<Data> slice(EvalContext&, const std::vector<Data>& items, std::int64_t from,
                   std::int64_t to) {
  if (from < 0 || to < from || to > static_cast<std::int64_t>(items.size())) {
    return evaluation_error(
        fmt::format("cannot slice({}, {}), list is length {}", from, to, items.size()));
  }
  return make_list({items.begin() + from, items.begin() + to});
}

Result<Data> sort(EvalContext& context, std::vector<Data> items) {
  if (!charge_pairs(context, items)) return cost_limit_error();
  SKIFF_TRY(std::vector<Data> sorted, sorted_by(items, items));
  return make_list(std::move(sorted));
}

// Whether everything in `part` is in `whole`.
Result<bool> contains_all(EvalContext& context, const Data& whole, const Data& part) {
  if (!is_list(whole) || !is_list(part)) return no_overload();
  const std::vector<Data> items = items_of(whole);
  const std::vector<Data> wanted = items_of(part);
  if (!context.charge_cost(clamp_product(items.size(), wanted.size()))) return cost_limit_error();
  return std::ranges::all_of(wanted, [&](const Data& w) {
    return std::ranges::any_of(items, [&](const Data& d) { return equal(d, w); });
  });
}

Result<Data> sets_contains(EvalContext& context, Arguments a) {
  SKIFF_TRY(const bool all, contains_all(context, a[0], a[1]));
  return Data(all);
}

Result<Data> sets_equivalent(EvalContext& context, Arguments a) {
  SKIFF_TRY(const bool forward, contains_all(context, a[0], a[1]));
  SKIFF_TRY(const bool backward, contains_all(context, a[1], a[0]));
  return Data(forward && backward);
}

Result<Data> sets_intersects(EvalContext& context, const std::vector<Data>& x,
                             const std::vector<Data>& y) {
  if (!context.charge_cost(clamp_product(x.size(), y.size()))) return cost_limit_error();
  return Data(std::ranges::any_of(x, [&](const Data& d) {
    return std::ranges::any_of(y, [&](const Data& e) { return equal(d, e); });
  }));
}

Result<Data> optional_of(EvalContext&, Arguments a) { return make_optional(a[0]); }
Result<Data> optional_none(EvalContext&, Arguments) { return Data(Optional{}); }

Result<Data> optional_of_non_zero(EvalContext&, Arguments a) {
  const Value v = to_json_value(a[0]);
  const bool zero =
      v.is_null() || (v.is_bool() && !v.as_bool()) || (v.is_number() && v.as_double() == 0) ||
      (v.is_string() && v.as_string().empty()) || ((v.is_array() || v.is_object()) && v.empty());
  return zero ? Data(Optional{}) : make_optional(a[0]);
}

Result<Data> has_value(EvalContext&, const Optional& o) { return Data(o.value != nullptr); }

Result<Data> value(EvalContext&, const Optional& o) {
  if (!o.value) return evaluation_error("optional.none() dereference");
  return *o.value;
}

Result<Data> or_value(EvalContext&, const Optional& o, const Data& other) {
  return o.value ? *o.value : other;
}

Result<Data> or_(EvalContext&, Arguments a) {
  const auto* o = a[0].get<Optional>();
  if (!o || !a[1].is<Optional>()) return no_overload();
  return o->value ? a[0] : a[1];
}

template <double (*f)(double)>
Result<Data> rounded(EvalContext&, double d) {
  return Data(f(d));
}

Result<Data> absolute(EvalContext&, Arguments a) {
  if (const auto* i = a[0].get<std::int64_t>()) {
    if (*i == INT64_MIN) return evaluation_error("integer overflow");
    return Data(*i < 0 ? -*i : *i);
  }
  if (const auto* d = a[0].get<double>()) return Data(std::fabs(*d));
  return no_overload();
}

constexpr FunctionEntry kListTable[] = {
    {"indexOf", list_index_of<false>,
     "string.(string) int;string.(string, int) int;list(A).(A) int"},
    {"lastIndexOf", list_index_of<true>,
     "string.(string) int;string.(string, int) int;list(A).(A) int"},
    {"isSorted", typed<is_sorted>, "list(A).() bool"},
    {"sum", typed<sum>, "list(A).() A"},
    {"min", min_or_max<false>, "list(A).() A"},
    {"max", min_or_max<true>, "list(A).() A"},
    {"distinct", typed<distinct>, "list(A).() list(A)"},
    {"flatten", flatten, "list(list(A)).() list(A);list(dyn).(int) list(dyn)"},
    {"lists.range", typed<range>, "(int) list(int)"},
    {"first", typed<first_or_last<false>>, "list(A).() optional(A)"},
    {"last", typed<first_or_last<true>>, "list(A).() optional(A)"},
    {"slice", typed<slice>, "list(A).(int, int) list(A)"},
    {"sort", typed<sort>, "list(A).() list(A)"},
    {"sets.contains", sets_contains, "(list(A), list(A)) bool"},
    {"sets.equivalent", sets_equivalent, "(list(A), list(A)) bool"},
    {"sets.intersects", typed<sets_intersects>, "(list(A), list(A)) bool"},
    {"optional.of", optional_of, "(A) optional(A)"},
    {"optional.none", optional_none, "() optional(A)"},
    {"optional.ofNonZeroValue", optional_of_non_zero, "(A) optional(A)"},
    {"optional.unwrap", typed<unwrap>, "(list(optional(A))) list(A)"},
    {"unwrapOpt", typed<unwrap>, "list(optional(A)).() list(A)"},
    {"hasValue", typed<has_value>, "optional(A).() bool"},
    {"value", typed<value>, "optional(A).() A"},
    {"orValue", typed<or_value>, "optional(A).(A) A"},
    {"or", or_, "optional(A).(optional(A)) optional(A)"},
    {"math.greatest", min_or_max<true>, "(A) dyn;(A, A) A;(A, A, A) A", "", 16},
    {"math.least", min_or_max<false>, "(A) dyn;(A, A) A;(A, A, A) A", "", 16},
    {"math.ceil", typed<rounded<std::ceil>>, "(double) double"},
    {"math.floor", typed<rounded<std::floor>>, "(double) double"},
    {"math.round", typed<rounded<std::round>>, "(double) double"},
    {"math.trunc", typed<rounded<std::trunc>>, "(double) double"},
    {"math.abs", absolute, "(int) int;(double) double"},
};

}  // namespace

bool charge_pairs(EvalContext& context, const std::vector<Data>& items) {
  constexpr std::size_t kCall = 11;  // the call, and the list that is made
  return context.charge_cost(kCall) &&
         context.charge_cost(clamp_product(2 * items.size(), items.size()));
}

Result<std::vector<Data>> sorted_by(std::vector<Data> items, const std::vector<Data>& keys) {
  std::vector<std::size_t> order(items.size());
  for (std::size_t i = 0; i < order.size(); ++i) order[i] = i;
  for (const Data& key : keys) {
    if (key.v.index() != keys.front().v.index()) {
      return evaluation_error("list elements must have the same type");
    }
    if (!compare(key, keys.front())) return evaluation_error("list elements must be comparable");
  }
  std::stable_sort(order.begin(), order.end(),
                   [&](std::size_t x, std::size_t y) { return *compare(keys[x], keys[y]) < 0; });
  std::vector<Data> out;
  out.reserve(items.size());
  for (const std::size_t i : order) out.push_back(std::move(items[i]));
  return out;
}

std::span<const FunctionEntry> list_functions() { return kListTable; }

}  // namespace skiff::api::cel
