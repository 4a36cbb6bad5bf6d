// CEL operators, type conversions and time functions.
#include <charconv>
#include <cmath>
#include <limits>

#include "cel/functions.hpp"
#include "skiff/api/time_zone.hpp"

namespace skiff::api::cel {
namespace {

__extension__ using Int128 = __int128;

constexpr std::chrono::seconds kFirstSecond(-62'135'596'800);
constexpr std::chrono::seconds kLastSecond(253'402'300'799);

Error overflow() { return evaluation_error("integer overflow"); }

Result<Data> equals(EvalContext&, Arguments a) { return Data(equal(a[0], a[1])); }
Result<Data> not_equals(EvalContext&, Arguments a) { return Data(!equal(a[0], a[1])); }

template <class Compare>
Result<Data> ordered(EvalContext&, Arguments a) {
  const auto order = compare(a[0], a[1]);
  if (!order) return no_overload();
  return Data(Compare()(*order, 0));
}

Result<Data> in(EvalContext& context, Arguments a) {
  if (is_map(a[1])) return Data(lookup(a[1], a[0]) != nullptr);
  if (!is_list(a[1])) return no_overload();
  const std::vector<Data> items = items_of(a[1]);
  context.charge_cost(items.size());
  return Data(std::ranges::any_of(items, [&](const Data& d) { return equal(d, a[0]); }));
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

// CEL's timestamps are limited to the years 1 to 9999.
Result<Data> checked_timestamp(WallTime time) {
  if (time < WallTime(kFirstSecond) || time >= WallTime(kLastSecond + std::chrono::seconds(1)))
    return evaluation_error("timestamp overflow");
  return Data(Timestamp{time});
}

WallTime::duration wall_duration(DurationValue d) {
  return std::chrono::duration_cast<WallTime::duration>(d.value);
}

Result<Data> checked_duration(Int128 nanoseconds) {
  if (nanoseconds < INT64_MIN || nanoseconds > INT64_MAX) return overflow();
  return Data(DurationValue{std::chrono::nanoseconds(static_cast<std::int64_t>(nanoseconds))});
}

Int128 nanoseconds_of(DurationValue d) { return d.value.count(); }

Result<Data> add(EvalContext& context, Arguments a) {
  if (const auto* x = a[0].get<std::string>(), *y = a[1].get<std::string>(); x && y) {
    if (!context.charge_cost((x->size() + y->size()) / 10)) return cost_limit_error();
    return Data(*x + *y);
  }
  if (const auto* x = a[0].get<Bytes>(), *y = a[1].get<Bytes>(); x && y) {
    if (!context.charge_cost((x->value.size() + y->value.size()) / 10)) return cost_limit_error();
    return Data(Bytes{x->value + y->value});
  }
  if (is_list(a[0]) && is_list(a[1])) {
    if (!context.charge_cost(size_of(a[0]) + size_of(a[1]))) return cost_limit_error();
    return concatenate(a[0], a[1]);
  }
  const auto *s = a[0].get<DurationValue>(), *t = a[1].get<DurationValue>();
  const auto *m = a[0].get<Timestamp>(), *n = a[1].get<Timestamp>();
  if (s && t) return checked_duration(nanoseconds_of(*s) + nanoseconds_of(*t));
  if (m && t) return checked_timestamp(m->value + wall_duration(*t));
  if (s && n) return checked_timestamp(n->value + wall_duration(*s));
  return arithmetic(
      a, [](auto x, auto y, auto* out) { return __builtin_add_overflow(x, y, out); },
      [](double x, double y) { return x + y; });
}

Result<Data> subtract(EvalContext&, Arguments a) {
  const auto *s = a[0].get<DurationValue>(), *t = a[1].get<DurationValue>();
  const auto *m = a[0].get<Timestamp>(), *n = a[1].get<Timestamp>();
  if (s && t) return checked_duration(nanoseconds_of(*s) - nanoseconds_of(*t));
  if (m && n) return checked_duration(Int128((m->value - n->value).count()) * 1000);
  if (m && t) return checked_timestamp(m->value - wall_duration(*t));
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
  if (const auto* s = a[0].get<DurationValue>()) return checked_duration(-nanoseconds_of(*s));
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

template <class T>
std::optional<T> parse_number(const std::string& text) {
  T out{};
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), out);
  if (error != std::errc() || end != text.data() + text.size()) return std::nullopt;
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
    if (const auto n = parse_number<std::int64_t>(*s)) return Data(*n);
    return evaluation_error("strconv.ParseInt: parsing \"" + *s + "\": invalid syntax");
  }
  if (const auto* m = a[0].get<Timestamp>()) {
    return Data(static_cast<std::int64_t>(
        std::chrono::duration_cast<std::chrono::seconds>(m->value.time_since_epoch()).count()));
  }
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
  if (const auto n = parse_number<std::uint64_t>(*s)) return Data(Unsigned{*n});
  return evaluation_error("strconv.ParseUint: parsing \"" + *s + "\": invalid syntax");
}

Result<Data> to_double(EvalContext&, Arguments a) {
  if (a[0].is<double>()) return a[0];
  if (const auto* i = a[0].get<std::int64_t>()) return Data(static_cast<double>(*i));
  if (const auto* u = a[0].get<Unsigned>()) return Data(static_cast<double>(u->value));
  const auto* s = a[0].get<std::string>();
  if (!s) return no_overload();
  if (const auto n = parse_number<double>(*s)) return Data(*n);
  return evaluation_error("strconv.ParseFloat: parsing \"" + *s + "\": invalid syntax");
}

Result<Data> to_string(EvalContext&, Arguments a) {
  if (a[0].is<std::string>()) return a[0];
  if (const auto* b = a[0].get<Bytes>()) {
    if (!is_utf8(b->value))
      return evaluation_error("invalid UTF-8 in bytes, cannot convert to string");
    return Data(b->value);
  }
  if (is_list(a[0]) || is_map(a[0]) || a[0].is_null()) return no_overload();
  const Value v = to_json_value(a[0]);
  return Data(v.is_string() ? v.as_string() : to_json(v));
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

Result<Data> to_duration(EvalContext&, Arguments a) {
  if (a[0].is<DurationValue>()) return a[0];
  const auto* s = a[0].get<std::string>();
  if (!s) return no_overload();
  if (const auto duration_value = parse_cel_duration(*s)) return Data(*duration_value);
  return evaluation_error("time: invalid duration \"" + *s + "\"");
}

Result<Data> to_timestamp(EvalContext&, Arguments a) {
  if (a[0].is<Timestamp>()) return a[0];
  if (const auto* i = a[0].get<std::int64_t>()) {
    const std::chrono::seconds seconds(*i);
    if (seconds < kFirstSecond || seconds > kLastSecond)
      return evaluation_error("timestamp overflow");
    return Data(Timestamp{WallTime(seconds)});
  }
  const auto* s = a[0].get<std::string>();
  if (!s) return no_overload();
  if (const auto at = parse_time(*s)) return Data(Timestamp{*at});
  return evaluation_error("parsing time \"" + *s + "\": invalid timestamp");
}

enum class TimeField : std::uint8_t {
  year,
  month,
  day_of_month,
  date,
  day_of_week,
  day_of_year,
  hours,
  minutes,
  seconds,
  millis
};

// Local time minus UTC, where `zone` is an offset ("+02:00") or a name ("Europe/Berlin").
std::optional<std::chrono::seconds> offset_in(const std::string& zone, WallTime when) {
  const bool minus = zone.starts_with('-');
  const std::string text = zone.substr(minus || zone.starts_with('+') ? 1 : 0);
  const auto colon = text.find(':');
  const auto h = parse_number<int>(text.substr(0, colon));
  if (!h || colon == std::string::npos) {
    constexpr std::size_t kParsingWork = 32 * WorkMeter::kPerCostUnit;
    WorkMeter::charge(kParsingWork);
    const Result<TimeZone> named = TimeZone::find(zone);
    if (!named) return std::nullopt;
    return named->at(std::chrono::floor<std::chrono::seconds>(when)).offset;
  }
  const auto m = parse_number<int>(text.substr(colon + 1));
  if (!m) return std::nullopt;
  const std::chrono::seconds offset = std::chrono::hours(*h) + std::chrono::minutes(*m);
  return minus ? -offset : offset;
}

// Returns a timestamp's component (in UTC or a time zone), or a duration's total in that unit.
template <TimeField part>
Result<Data> time_part(EvalContext&, Arguments a) {
  using namespace std::chrono;
  if (const auto* duration_value = a[0].get<DurationValue>()) {
    const auto n = duration_value->value;
    if (part == TimeField::hours) return Data(std::int64_t{duration_cast<hours>(n).count()});
    if (part == TimeField::minutes) return Data(std::int64_t{duration_cast<minutes>(n).count()});
    if (part == TimeField::seconds) return Data(std::int64_t{duration_cast<seconds>(n).count()});
    if (part == TimeField::millis)
      return Data(std::int64_t{duration_cast<milliseconds>(n).count() % 1000});
    return no_overload();
  }
  const auto* timestamp = a[0].get<Timestamp>();
  if (!timestamp) return no_overload();
  auto t = timestamp->value;
  if (a.size() == 2) {
    const auto* zone = a[1].get<std::string>();
    if (!zone) return no_overload();
    const auto offset = offset_in(*zone, t);
    if (!offset) return evaluation_error("unknown time zone " + *zone);
    t += *offset;
  }
  const auto day = floor<days>(t);
  const year_month_day date{sys_days(day.time_since_epoch())};
  const auto in_day = duration_cast<milliseconds>(t - day).count();
  switch (part) {
    case TimeField::year:
      return Data(std::int64_t{static_cast<int>(date.year())});
    case TimeField::month:
      return Data(static_cast<std::int64_t>(static_cast<unsigned>(date.month())) - 1);
    case TimeField::day_of_month:
      return Data(static_cast<std::int64_t>(static_cast<unsigned>(date.day())) - 1);
    case TimeField::date:
      return Data(static_cast<std::int64_t>(static_cast<unsigned>(date.day())));
    case TimeField::day_of_week:
      return Data(static_cast<std::int64_t>(weekday(sys_days(date)).c_encoding()));
    case TimeField::day_of_year:
      return Data(static_cast<std::int64_t>(
          (sys_days(date) - sys_days(date.year() / January / 1)).count()));
    case TimeField::hours:
      return Data(static_cast<std::int64_t>(in_day / 3'600'000));
    case TimeField::minutes:
      return Data(static_cast<std::int64_t>(in_day / 60'000 % 60));
    case TimeField::seconds:
      return Data(static_cast<std::int64_t>(in_day / 1000 % 60));
    case TimeField::millis:
      return Data(static_cast<std::int64_t>(in_day % 1000));
  }
  return no_overload();
}

constexpr std::string_view kOrdered = "bool int uint double string bytes duration timestamp";
constexpr std::string_view kNumbers = "int uint double";

constexpr FunctionEntry kOperatorsTable[] = {
    {"==", equals, "(A, A) bool"},
    {"!=", not_equals, "(A, A) bool"},
    // Numbers of different types may be compared, but not equated.
    {"<", ordered<std::less<>>, "(T, T) bool", kOrdered},
    {"<", ordered<std::less<>>, "(int, T) bool;(uint, T) bool;(double, T) bool", kNumbers},
    {"<=", ordered<std::less_equal<>>, "(T, T) bool", kOrdered},
    {"<=", ordered<std::less_equal<>>, "(int, T) bool;(uint, T) bool;(double, T) bool", kNumbers},
    {">", ordered<std::greater<>>, "(T, T) bool", kOrdered},
    {">", ordered<std::greater<>>, "(int, T) bool;(uint, T) bool;(double, T) bool", kNumbers},
    {">=", ordered<std::greater_equal<>>, "(T, T) bool", kOrdered},
    {">=", ordered<std::greater_equal<>>, "(int, T) bool;(uint, T) bool;(double, T) bool",
     kNumbers},
    {"in", in, "(A, list(A)) bool;(A, map(A, B)) bool"},
    {"!", typed<not_>, "(bool) bool"},
    {"+", add, "(T, T) T", "int uint double string bytes duration"},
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
    {"type", type, "(A) type"},
    {"dyn", identity_function, "(A) dyn"},
    {"int", to_int, "(T) int", "int uint double string timestamp"},
    {"uint", to_uint, "(T) uint", "int uint double string"},
    {"double", to_double, "(T) double", "int uint double string"},
    {"string", to_string, "(T) string",
     "bool int uint double string bytes duration timestamp ip cidr"},
    {"bytes", to_bytes, "(bytes) bytes;(string) bytes"},
    {"bool", to_bool, "(bool) bool;(string) bool"},
    {"duration", to_duration, "(duration) duration;(string) duration;(int) duration"},
    {"timestamp", to_timestamp, "(timestamp) timestamp;(string) timestamp;(int) timestamp"},
    {"getFullYear", time_part<TimeField::year>, "timestamp.() int;timestamp.(string) int"},
    {"getMonth", time_part<TimeField::month>, "timestamp.() int;timestamp.(string) int"},
    {"getDayOfMonth", time_part<TimeField::day_of_month>,
     "timestamp.() int;timestamp.(string) int"},
    {"getDate", time_part<TimeField::date>, "timestamp.() int;timestamp.(string) int"},
    {"getDayOfWeek", time_part<TimeField::day_of_week>, "timestamp.() int;timestamp.(string) int"},
    {"getDayOfYear", time_part<TimeField::day_of_year>, "timestamp.() int;timestamp.(string) int"},
    {"getHours", time_part<TimeField::hours>,
     "timestamp.() int;timestamp.(string) int;duration.() int"},
    {"getMinutes", time_part<TimeField::minutes>,
     "timestamp.() int;timestamp.(string) int;duration.() int"},
    {"getSeconds", time_part<TimeField::seconds>,
     "timestamp.() int;timestamp.(string) int;duration.() int"},
    {"getMilliseconds", time_part<TimeField::millis>,
     "timestamp.() int;timestamp.(string) int;duration.() int"},
    // The evaluator implements these itself.
    {"&&", nullptr, "(bool, bool) bool"},
    {"||", nullptr, "(bool, bool) bool"},
    {"?:", nullptr, "(bool, A, A) A"},
    {"[]", nullptr, "(list(A), int) A;(map(A, B), A) B"},
};

}  // namespace

std::span<const FunctionEntry> operator_functions() { return kOperatorsTable; }

}  // namespace skiff::api::cel
