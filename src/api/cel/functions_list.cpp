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
  if (!is_list(a[0]) || a.size() > 2) return text_index_of(context, a, last);
  const std::vector<Data> items = items_of(a[0]);
  std::int64_t found = -1;
  for (std::size_t i = 0; i < items.size() && (last || found < 0); ++i) {
    if (equal(items[i], a[1])) found = static_cast<std::int64_t>(i);
  }
  return Data(found);
}

bool has_order(const Data& d) { return is_number(d) || compare(d, d).has_value(); }

// As upstream, neighbours that cannot be compared with each other are in order.
Result<Data> is_sorted(EvalContext&, const std::vector<Data>& items) {
  for (std::size_t i = 0; i < items.size(); ++i) {
    if (!has_order(items[i])) return no_overload();
    if (i > 0 && compare(items[i - 1], items[i]) > 0) return Data(false);
  }
  return Data(true);
}

Result<Data> sum(EvalContext& context, const std::vector<Data>& items) {
  if (items.empty()) return Data(std::int64_t{0});
  if (!is_number(items.front()) && !items.front().is<DurationValue>()) return no_overload();
  const Function plus = find_function("+", false, 2)->function;
  Data total = items.front();
  for (const Data& d : std::span(items).subspan(1)) {
    const std::array pair{total, d};
    SKIFF_TRY(total, plus(context, pair));
  }
  return total;
}

// Accepts a list or multiple arguments.
template <bool greatest>
Result<Data> min_or_max(EvalContext&, Arguments a) {
  std::vector<Data> items =
      a.size() == 1 && is_list(a[0]) ? items_of(a[0]) : std::vector<Data>(a.begin(), a.end());
  if (items.empty())
    return evaluation_error(greatest ? "max called on empty list" : "min called on empty list");
  const Data* best = &items.front();
  for (const Data& d : items) {
    if (!has_order(d)) return no_overload();
    if (compare(d, *best) == (greatest ? 1 : -1)) best = &d;
  }
  return *best;
}

template <bool greatest>
Result<Data> list_min_or_max(EvalContext& context, Arguments a) {
  return is_list(a[0]) ? min_or_max<greatest>(context, a) : no_overload();
}

Result<Data> distinct(EvalContext&, const std::vector<Data>& items) {
  std::vector<Data> out;
  for (const Data& d : items) {
    const bool known = std::ranges::any_of(out, [&](const Data& o) { return equal(d, o); });
    if (!known) out.push_back(d);
  }
  return make_list(std::move(out));
}

// Recursion is bounded by the depth limit of values.
void flatten_into(std::vector<Data>& out, const Data& list, std::int64_t depth) {
  charge_elements(size_of(list));
  for (Data& d : items_of(list)) {
    if (depth == 0 || !is_list(d))
      out.push_back(std::move(d));
    else
      flatten_into(out, d, depth - 1);
  }
}

Result<Data> flatten(EvalContext&, Arguments a) {
  const std::int64_t* depth = a.size() > 1 ? a[1].get<std::int64_t>() : nullptr;
  if (!is_list(a[0]) || (a.size() > 1 && !depth)) return no_overload();
  if (depth && *depth < 0) return evaluation_error("level must be non-negative");
  std::vector<Data> out;
  flatten_into(out, a[0], depth ? *depth : 1);
  return make_list(std::move(out));
}

Result<Data> range(EvalContext&, std::int64_t end) {
  charge_elements(clamp_size(std::max<std::int64_t>(end, 0)));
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
Result<Data> unwrap(EvalContext&, const std::vector<Data>& items) {
  std::vector<Data> out;
  for (const Data& d : items) {
    const auto* o = d.get<Optional>();
    if (!o) return no_overload();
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

Result<Data> sort(EvalContext&, std::vector<Data> items) {
  SKIFF_TRY(std::vector<Data> sorted, sorted_by(items, items));
  return make_list(std::move(sorted));
}

// Whether everything in `part` is in `whole`.
Result<bool> contains_all(const Data& whole, const Data& part) {
  if (!is_list(whole) || !is_list(part)) return no_overload();
  const std::vector<Data> items = items_of(whole);
  const std::vector<Data> wanted = items_of(part);
  return std::ranges::all_of(wanted, [&](const Data& w) {
    return std::ranges::any_of(items, [&](const Data& d) { return equal(d, w); });
  });
}

Result<Data> sets_contains(EvalContext&, Arguments a) {
  SKIFF_TRY(const bool all, contains_all(a[0], a[1]));
  return Data(all);
}

Result<Data> sets_equivalent(EvalContext&, Arguments a) {
  SKIFF_TRY(const bool forward, contains_all(a[0], a[1]));
  SKIFF_TRY(const bool backward, contains_all(a[1], a[0]));
  return Data(forward && backward);
}

Result<Data> sets_intersects(EvalContext&, const std::vector<Data>& x, const std::vector<Data>& y) {
  return Data(std::ranges::any_of(x, [&](const Data& d) {
    return std::ranges::any_of(y, [&](const Data& e) { return equal(d, e); });
  }));
}

Result<Data> optional_of(EvalContext&, Arguments a) { return make_optional(a[0]); }
Result<Data> optional_none(EvalContext&, Arguments) { return Data(Optional{}); }

bool is_zero(const Data& d) {
  constexpr std::chrono::sys_seconds kYearOne(std::chrono::sys_days(std::chrono::year(1) / 1 / 1));
  if (d.is<Timestamp>()) return equal(d, Data(Timestamp{kYearOne}));
  if (const auto* json = d.get<Json>(); json && json->schema) return false;  // as upstream
  if (is_list(d) || is_map(d) || d.is<std::string>() || d.is<Bytes>()) return size_of(d) == 0;
  return d.is_null() || equal(d, Data(0.0)) || equal(d, Data(false)) ||
         equal(d, Data(DurationValue{})) || opaque_of(d, Opaque::Kind::empty);
}

Result<Data> optional_of_non_zero(EvalContext&, Arguments a) {
  return is_zero(a[0]) ? Data(Optional{}) : make_optional(a[0]);
}

Result<Data> has_value(EvalContext&, const Optional& o) { return Data(o.value != nullptr); }

Result<Data> value(EvalContext&, const Optional& o) {
  if (!o.value) return evaluation_error("optional.none() dereference");
  return *o.value;
}

// The evaluator handles or() and orValue() itself, because their argument may not be needed.
Result<Data> alternative(EvalContext&, Arguments a) { return a[1]; }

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

constexpr std::string_view kSortable = "int uint double bool duration timestamp string bytes";

constexpr FunctionEntry kListTable[] = {
    {"indexOf", list_index_of<false>,
     "list(A).(A) int;string.(string) int;string.(string, int) int"},
    {"lastIndexOf", list_index_of<true>,
     "list(A).(A) int;string.(string) int;string.(string, int) int"},
    {"isSorted", typed<is_sorted>, "list(T).() bool", kSortable},
    {"sum", typed<sum>, "list(T).() T", "int uint double duration"},
    {"min", list_min_or_max<false>, "list(T).() T", kSortable},
    {"max", list_min_or_max<true>, "list(T).() T", kSortable},
    {"distinct", typed<distinct>, "list(A).() list(A)", "", Scope::lists},
    {"flatten", flatten, "list(list(A)).() list(A);list(dyn).(int) list(dyn)", "", Scope::lists},
    {"lists.range", typed<range>, "(int) list(int)", "", Scope::lists},
    {"first", typed<first_or_last<false>>, "list(A).() optional(A)"},
    {"last", typed<first_or_last<true>>, "list(A).() optional(A)"},
    {"slice", typed<slice>, "list(A).(int, int) list(A)", "", Scope::lists},
    {"sort", typed<sort>, "list(T).() list(T)", kSortable, Scope::lists},
    {"@sortByAssociatedKeys", nullptr, "list(A).(list(T)) list(A)", kSortable, Scope::lists},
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
    {"orValue", alternative, "optional(A).(A) A"},
    {"or", alternative, "optional(A).(optional(A)) optional(A)"},
    {"math.greatest", min_or_max<true>, "(A) dyn;(A, A) A;(A, A, A) A", "", Scope::stored, 16},
    {"math.least", min_or_max<false>, "(A) dyn;(A, A) A;(A, A, A) A", "", Scope::stored, 16},
    {"math.ceil", typed<rounded<std::ceil>>, "(double) double", "", Scope::stored},
    {"math.floor", typed<rounded<std::floor>>, "(double) double", "", Scope::stored},
    {"math.round", typed<rounded<std::round>>, "(double) double", "", Scope::stored},
    {"math.trunc", typed<rounded<std::trunc>>, "(double) double", "", Scope::stored},
    {"math.abs", absolute, "(int) int;(double) double", "", Scope::stored},
};

}  // namespace

Result<std::vector<Data>> sorted_by(std::vector<Data> items, const std::vector<Data>& keys) {
  charge_elements(items.size());
  std::vector<std::size_t> order(items.size());
  for (std::size_t i = 0; i < order.size(); ++i) order[i] = i;
  for (const Data& key : keys) {
    if (key.v.index() != keys.front().v.index()) {
      return evaluation_error("list elements must have the same type");
    }
    if (!has_order(key) || (keys.size() > 1 && !compare(key, keys.front())))
      return evaluation_error("list elements must be comparable");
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
