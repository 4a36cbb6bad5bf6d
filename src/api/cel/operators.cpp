// CEL operators and type conversions.
#include <cmath>
#include <cstdlib>
#include <limits>

#include "cel/formatting.hpp"
#include "cel/functions.hpp"
#include "cel/times.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {
namespace {

Error overflow() { return evaluation_error("integer overflow"); }

// Kubernetes' own kinds of values refuse to be compared with others.
Result<Data> equals(EvalContext&, Arguments a) {
  const auto* json = a[0].get<Json>();
  const bool is_strict =
      (a[0].is<std::shared_ptr<const Opaque>>() && !opaque_of(a[0], Opaque::Kind::empty)) ||
      (json && json->schema);
  if (is_strict && !a[1].is_null() && type_name(a[0]) != type_name(a[1])) return no_overload();
  return Data(equal(a[0], a[1]));
}
Result<Data> not_equals(EvalContext&, Arguments a) { return Data(!equal(a[0], a[1])); }

template <class Compare>
Result<Data> ordered(EvalContext&, Arguments a) {
  const auto order = compare(a[0], a[1]);
  if (!order && is_number(a[0]) && is_number(a[1]))
    return evaluation_error("NaN values cannot be ordered");
  if (!order) return no_overload();
  return Data(Compare()(*order, 0));
}

Result<Data> in(EvalContext&, Arguments a) {
  if (is_map(a[1])) return Data(lookup(a[1], a[0]) != nullptr);
  if (!is_list(a[1])) return no_overload();
  const auto* built = a[1].get<List>();
  for (std::size_t i = 0; i < size_of(a[1]); ++i)
    if (built ? equal((*built->items)[i], a[0]) : equal(item_of(a[1], i), a[0])) return Data(true);
  return Data(false);
}

Result<Data> not_(EvalContext&, bool b) { return Data(!b); }

// Applies `checked`, which detects overflow, to integers of one type, and `plain` to doubles.
template <class Checked, class Plain>
Result<Data> arithmetic(Arguments a, Checked checked, Plain plain) {
  if (const auto* x = a[0].get<std::int64_t>(), *y = a[1].get<std::int64_t>(); x && y) {
    std::int64_t out = 0;
    if (checked(*x, *y, &out)) return overflow();
    return Data(out);
  }
  if (const auto* x = a[0].get<Unsigned>(), *y = a[1].get<Unsigned>(); x && y) {
    std::uint64_t out = 0;
    if (checked(x->value, y->value, &out)) return evaluation_error("unsigned integer overflow");
    return Data(Unsigned{out});
  }
  if (const auto* x = a[0].get<double>(), *y = a[1].get<double>(); x && y) {
    return Data(plain(*x, *y));
  }
  return no_overload();
}

Result<Data> add(EvalContext&, Arguments a) {
  charge_text(text_bytes(a[0]) + text_bytes(a[1]));
  if (const auto* x = a[0].get<std::string>(), *y = a[1].get<std::string>(); x && y)
    return Data(*x + *y);
  if (const auto* x = a[0].get<Bytes>(), *y = a[1].get<Bytes>(); x && y)
    return Data(Bytes{x->value + y->value});
  if (is_list(a[0]) && is_list(a[1])) {
    charge_elements(size_of(a[0]) + size_of(a[1]));
    return concatenate(a[0], a[1]);
  }
  if (is_time(a[0])) return add_times(a[0], a[1]);
  return arithmetic(
      a, [](auto x, auto y, auto* out) { return __builtin_add_overflow(x, y, out); },
      [](double x, double y) { return x + y; });
}

Result<Data> subtract(EvalContext&, Arguments a) {
  if (is_time(a[0])) return subtract_times(a[0], a[1]);
  return arithmetic(
      a, [](auto x, auto y, auto* out) { return __builtin_sub_overflow(x, y, out); },
      [](double x, double y) { return x - y; });
}

Result<Data> negate(EvalContext&, Arguments a) {
  if (const auto* i = a[0].get<std::int64_t>()) {
    if (*i == std::numeric_limits<std::int64_t>::min()) return overflow();
    return Data(-*i);
  }
  if (const auto* d = a[0].get<double>()) return Data(-*d);
  if (const auto* s = a[0].get<DurationValue>())
    return subtract_times(Data(DurationValue{}), Data(*s));
  return no_overload();
}

Result<Data> multiply(EvalContext&, Arguments a) {
  return arithmetic(
      a, [](auto x, auto y, auto* out) { return __builtin_mul_overflow(x, y, out); },
      [](double x, double y) { return x * y; });
}

template <bool remainder>
Result<Data> divide(EvalContext&, Arguments a) {
  if (const auto* x = a[0].get<std::int64_t>(), *y = a[1].get<std::int64_t>(); x && y) {
    if (*y == 0) return evaluation_error(remainder ? "modulus by zero" : "division by zero");
    if (*x == std::numeric_limits<std::int64_t>::min() && *y == -1) return overflow();
    return Data(remainder ? *x % *y : *x / *y);
  }
  if (const auto* x = a[0].get<Unsigned>(), *y = a[1].get<Unsigned>(); x && y) {
    if (y->value == 0) return evaluation_error(remainder ? "modulus by zero" : "division by zero");
    return Data(Unsigned{remainder ? x->value % y->value : x->value / y->value});
  }
  const auto *x = a[0].get<double>(), *y = a[1].get<double>();
  if (remainder || !x || !y) return no_overload();
  return Data(*x / *y);
}

Result<Data> size(EvalContext&, Arguments a) {
  const bool sized = is_list(a[0]) || is_map(a[0]) || a[0].is<std::string>() || a[0].is<Bytes>();
  if (!sized) return no_overload();
  return Data(static_cast<std::int64_t>(size_of(a[0])));
}

Result<Data> type(EvalContext&, Arguments a) { return Data(TypeName{type_name(a[0])}); }
Result<Data> identity_function(EvalContext&, Arguments a) { return a[0]; }

// As Go's strconv.ParseFloat. An underscore may separate two digits.
std::optional<double> parse_double(const std::string& given) {
  std::string text = lower(given);
  const std::size_t sign = text.starts_with('+') || text.starts_with('-') ? 1 : 0;
  const std::string_view digits = std::string_view(text).substr(sign);
  const bool infinite = digits == "inf" || digits == "infinity";
  const bool numeric = !digits.empty() && (is_digit(digits[0]) || digits[0] == '.');
  if (!numeric && !infinite && text != "nan") return std::nullopt;
  const bool hex = digits.starts_with("0x");
  if (hex && text.find('p') == text.npos) return std::nullopt;
  const auto is_part = [&](char c) { return hex ? hex_digit(c) >= 0 || c == 'x' : is_digit(c); };
  for (std::size_t i = 1; i < text.size(); ++i)
    if (text[i] == '_' && !(is_part(text[i - 1]) && is_part(text[i + 1]))) return std::nullopt;
  std::erase(text, '_');
  char* end = nullptr;
  const double out = std::strtod(text.c_str(), &end);
  if (end != text.data() + text.size() || (std::isinf(out) && !infinite)) return std::nullopt;
  return out;
}

Result<Data> to_int(EvalContext&, Arguments a) {
  if (a[0].is<std::int64_t>()) return a[0];
  if (const auto* u = a[0].get<Unsigned>()) {
    if (u->value > INT64_MAX) return overflow();
    return Data(static_cast<std::int64_t>(u->value));
  }
  if (const auto* d = a[0].get<double>()) {
    if (!(*d > -0x1p63 && *d < 0x1p63)) return overflow();
    return Data(static_cast<std::int64_t>(*d));
  }
  if (const auto* s = a[0].get<std::string>()) {
    if (const auto n = parse_signed(*s)) return Data(*n);
    return evaluation_error("strconv.ParseInt: parsing \"" + *s + "\": invalid syntax");
  }
  if (const auto* m = a[0].get<Timestamp>())
    return Data(std::int64_t{m->seconds.time_since_epoch().count()});
  if (const auto* d = a[0].get<DurationValue>()) return Data(std::int64_t{d->value.count()});
  return no_overload();
}

Result<Data> to_uint(EvalContext&, Arguments a) {
  if (a[0].is<Unsigned>()) return a[0];
  if (const auto* i = a[0].get<std::int64_t>()) {
    if (*i < 0) return evaluation_error("unsigned integer overflow");
    return Data(Unsigned{static_cast<std::uint64_t>(*i)});
  }
  if (const auto* d = a[0].get<double>()) {
    if (!(*d >= 0 && *d < 0x1p64)) return evaluation_error("unsigned integer overflow");
    return Data(Unsigned{static_cast<std::uint64_t>(*d)});
  }
  const auto* s = a[0].get<std::string>();
  if (!s) return no_overload();
  if (const auto n = parse_integer<std::uint64_t>(*s)) return Data(Unsigned{*n});
  return evaluation_error("strconv.ParseUint: parsing \"" + *s + "\": invalid syntax");
}

Result<Data> to_double(EvalContext&, Arguments a) {
  if (a[0].is<double>()) return a[0];
  if (const auto* i = a[0].get<std::int64_t>()) return Data(static_cast<double>(*i));
  if (const auto* u = a[0].get<Unsigned>()) return Data(static_cast<double>(u->value));
  const auto* s = a[0].get<std::string>();
  if (!s) return no_overload();
  if (const auto n = parse_double(*s)) return Data(*n);
  return evaluation_error("strconv.ParseFloat: parsing \"" + *s + "\": invalid syntax");
}

Result<Data> to_string(EvalContext&, Arguments a) {
  for (const Opaque::Kind kind : {Opaque::Kind::ip, Opaque::Kind::cidr})
    if (const Opaque* address = opaque_of(a[0], kind)) return Data(address->text);
  SKIFF_TRY(std::string text, scalar_text(a[0]));
  return Data(std::move(text));
}

Result<Data> to_bytes(EvalContext&, Arguments a) {
  if (a[0].is<Bytes>()) return a[0];
  const auto* s = a[0].get<std::string>();
  if (!s) return no_overload();
  return Data(Bytes{*s});
}

Result<Data> to_bool(EvalContext&, Arguments a) {
  if (a[0].is<bool>()) return a[0];
  const auto* s = a[0].get<std::string>();
  if (!s) return no_overload();
  static constexpr std::string_view kTrue[] = {"1", "t", "T", "true", "TRUE", "True"};
  static constexpr std::string_view kFalse[] = {"0", "f", "F", "false", "FALSE", "False"};
  if (std::ranges::find(kTrue, *s) != std::end(kTrue)) return Data(true);
  if (std::ranges::find(kFalse, *s) != std::end(kFalse)) return Data(false);
  return evaluation_error("strconv.ParseBool: parsing \"" + *s + "\": invalid syntax");
}

constexpr std::string_view kOrdered = "bool int uint double string bytes duration timestamp";
constexpr std::string_view kNumbers = "int uint double";

constexpr std::string_view kMixedNumbers =
    "(int, double) bool;(int, uint) bool;(uint, double) bool;(uint, int) bool;"
    "(double, int) bool;(double, uint) bool";

constexpr FunctionEntry kOperatorsTable[] = {
    {"==", equals, "(A, A) bool"},
    {"!=", not_equals, "(A, A) bool"},
    // Numbers of different types may be compared, but not equated.
    {"<", ordered<std::less<>>, "(T, T) bool", kOrdered},
    {"<", ordered<std::less<>>, kMixedNumbers},
    {"<=", ordered<std::less_equal<>>, "(T, T) bool", kOrdered},
    {"<=", ordered<std::less_equal<>>, kMixedNumbers},
    {">", ordered<std::greater<>>, "(T, T) bool", kOrdered},
    {">", ordered<std::greater<>>, kMixedNumbers},
    {">=", ordered<std::greater_equal<>>, "(T, T) bool", kOrdered},
    {">=", ordered<std::greater_equal<>>, kMixedNumbers},
    {"in", in, "(A, list(A)) bool;(A, map(A, B)) bool"},
    {"!", typed<not_>, "(bool) bool"},
    {"+", add, "(T, T) T", "bytes double duration int string uint"},
    {"+", add,
     "(list(A), list(A)) list(A);(timestamp, duration) timestamp;"
     "(duration, timestamp) timestamp"},
    {"-", subtract, "(T, T) T", "int uint double duration"},
    {"-", subtract, "(timestamp, timestamp) duration;(timestamp, duration) timestamp"},
    {"-", negate, "(int) int;(double) double"},
    {"*", multiply, "(T, T) T", kNumbers},
    {"/", divide<false>, "(T, T) T", kNumbers},
    {"%", divide<true>, "(int, int) int;(uint, uint) uint"},
    {"size", size, "(T) int;T.() int", "string bytes list(A) map(A, B)"},
    {"type", type, "(A) type(A)"},
    {"dyn", identity_function, "(A) dyn"},
    {"int", to_int, "(T) int", "int uint double string timestamp duration"},
    {"uint", to_uint, "(T) uint", "int uint double string"},
    {"double", to_double, "(T) double", "int uint double string"},
    {"string", to_string, "(T) string",
     "bool int uint double string bytes duration timestamp ip cidr"},
    {"bytes", to_bytes, "(bytes) bytes;(string) bytes"},
    {"bool", to_bool, "(bool) bool;(string) bool"},
    // The evaluator implements these itself.
    {"?:", nullptr, "(bool, A, A) A"},
    {"[]", nullptr,
     "(list(A), int) A;(map(A, B), A) B;"
     "(optional(list(A)), int) optional(A);(optional(map(A, B)), A) optional(B)"},
    {"[?]", nullptr,
     "(list(A), int) optional(A);(optional(list(A)), int) optional(A);"
     "(map(A, B), A) optional(B);(optional(map(A, B)), A) optional(B)"},
    {"cel.@mapInsert", nullptr, "(map(A, B), map(A, B)) map(A, B)"},
};

}  // namespace

std::span<const FunctionEntry> operator_functions() { return kOperatorsTable; }

}  // namespace skiff::api::cel
