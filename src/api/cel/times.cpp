// CEL's timestamps and durations: their text, their arithmetic and their functions.
#include "cel/times.hpp"

#include <charconv>

#include "cel/formatting.hpp"
#include "cel/functions.hpp"
#include "formats/openapi.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/api/time_zone.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {
namespace {

constexpr std::int64_t kNanosPerSecond = 1'000'000'000;

Result<Data> checked_timestamp(Timestamp time) {
  constexpr std::int64_t kFirstSecond = -62'135'596'800, kLastSecond = 253'402'300'799;
  const std::int64_t seconds = time.seconds.time_since_epoch().count();
  if (seconds < kFirstSecond || seconds > kLastSecond)
    return evaluation_error("timestamp overflow");
  return Data(time);
}

// `direction` is 1 or -1.
Result<Data> shifted(Timestamp time, DurationValue by, int direction) {
  const std::int64_t nanos = time.nanos + direction * (by.value.count() % kNanosPerSecond);
  const std::int64_t carry = nanos < 0 ? -1 : nanos / kNanosPerSecond;
  time.seconds += std::chrono::seconds(direction * (by.value.count() / kNanosPerSecond) + carry);
  time.nanos = static_cast<std::int32_t>(nanos - carry * kNanosPerSecond);
  return checked_timestamp(time);
}

Result<Data> checked_duration(bool overflowed, std::int64_t nanoseconds) {
  if (overflowed) return evaluation_error("integer overflow");
  return Data(DurationValue{std::chrono::nanoseconds(nanoseconds)});
}

Result<Data> to_duration(EvalContext&, Arguments a) {
  if (a[0].is<DurationValue>()) return a[0];
  const auto* s = a[0].get<std::string>();
  if (!s) return no_overload();
  SKIFF_TRY(const Duration parsed, parse_go_duration(*s));
  return Data(DurationValue{parsed});
}

Result<Data> to_timestamp(EvalContext&, Arguments a) {
  if (a[0].is<Timestamp>()) return a[0];
  if (const auto* i = a[0].get<std::int64_t>())
    return checked_timestamp({std::chrono::sys_seconds(std::chrono::seconds(*i))});
  const auto* s = a[0].get<std::string>();
  if (!s) return no_overload();
  if (const auto at = parse_timestamp(*s)) return checked_timestamp(*at);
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
std::optional<std::chrono::seconds> offset_in(const std::string& zone,
                                              std::chrono::sys_seconds when) {
  const auto colon = zone.find(':');
  if (colon == std::string::npos) {
    constexpr std::size_t kParsingWork = 32 * WorkMeter::kPerCostUnit;
    WorkMeter::charge(kParsingWork);
    const Result<TimeZone> named = TimeZone::find(zone.empty() || zone == "Local" ? "UTC" : zone);
    if (!named) return std::nullopt;
    return named->at(when).offset;
  }
  const auto h = parse_signed(zone.substr(0, colon)), m = parse_signed(zone.substr(colon + 1));
  const auto is_small = [](std::int64_t n) { return n > -1'000'000 && n < 1'000'000; };
  if (!h || !m || !is_small(*h) || !is_small(*m)) return std::nullopt;
  return std::chrono::seconds(60 * (60 * *h + (zone.starts_with('-') ? -*m : *m)));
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
      return Data(std::int64_t{duration_cast<milliseconds>(n).count()});
    return no_overload();
  }
  const auto* timestamp = a[0].get<Timestamp>();
  if (!timestamp) return no_overload();
  auto t = timestamp->seconds;
  if (a.size() == 2) {
    const auto* zone = a[1].get<std::string>();
    if (!zone) return no_overload();
    const auto offset = offset_in(*zone, t);
    if (!offset) return evaluation_error("unknown time zone " + *zone);
    t += *offset;
  }
  const auto day = floor<days>(t);
  const year_month_day date{sys_days(day.time_since_epoch())};
  const auto in_day = duration_cast<milliseconds>(t - day).count() + timestamp->nanos / 1'000'000;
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

constexpr FunctionEntry kTimeTable[] = {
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
};

}  // namespace

std::span<const FunctionEntry> time_functions() { return kTimeTable; }

Result<Data> add_times(const Data& a, const Data& b) {
  const auto *s = a.get<DurationValue>(), *t = b.get<DurationValue>();
  if (t && a.is<Timestamp>()) return shifted(*a.get<Timestamp>(), *t, 1);
  if (s && b.is<Timestamp>()) return shifted(*b.get<Timestamp>(), *s, 1);
  if (!s || !t) return no_overload();
  std::int64_t sum = 0;
  const bool overflowed = __builtin_add_overflow(s->value.count(), t->value.count(), &sum);
  return checked_duration(overflowed, sum);
}

Result<Data> subtract_times(const Data& a, const Data& b) {
  const auto *s = a.get<DurationValue>(), *t = b.get<DurationValue>();
  const auto *m = a.get<Timestamp>(), *n = b.get<Timestamp>();
  if (m && t) return shifted(*m, *t, -1);
  if (!(s && t) && !(m && n)) return no_overload();
  std::int64_t out = 0;
  const bool overflowed =
      s ? __builtin_sub_overflow(s->value.count(), t->value.count(), &out)
        : __builtin_mul_overflow((m->seconds - n->seconds).count(), kNanosPerSecond, &out) ||
              __builtin_add_overflow(out, m->nanos - n->nanos, &out);
  return checked_duration(overflowed, out);
}

// parse_time() decides what is valid, but keeps neither nanoseconds nor the offset.
std::optional<Timestamp> parse_timestamp(std::string_view text) {
  constexpr std::size_t kDigits = 9, kOffsetBytes = 6;
  const Result<WallTime> time = parse_time(text);
  if (!time) return std::nullopt;
  Timestamp out{std::chrono::floor<std::chrono::seconds>(*time)};
  const std::size_t zone = text.size() - (text.ends_with('Z') ? 1 : kOffsetBytes);
  if (const std::size_t point = text.find_first_of(".,"); point != text.npos) {
    std::string digits(text.substr(point + 1, zone - point - 1));
    digits.resize(kDigits, '0');
    out.nanos = parse_integer<std::int32_t>(digits).value_or(0);
  }
  if (text[zone] != 'Z') {
    const auto offset = offset_in(std::string(text.substr(zone)), out.seconds);
    out.offset = static_cast<std::int32_t>(offset.value_or(std::chrono::seconds()).count());
  }
  return out;
}

std::string format_timestamp(Timestamp time) {
  std::string out = format_time(time.seconds + std::chrono::seconds(time.offset));
  out.pop_back();  // Z
  if (time.nanos != 0) out += skiff::trim(fmt::format(".{:09}", time.nanos), "0");
  if (time.offset == 0) return out + "Z";
  const int minutes = std::abs(time.offset) / 60;
  return fmt::format("{}{}{:02}:{:02}", out, time.offset < 0 ? '-' : '+', minutes / 60,
                     minutes % 60);
}

std::optional<DurationValue> parse_schema_duration(std::string_view text) {
  charge_text(text.size());
  const auto parsed = parse_openapi_duration(text);
  return parsed ? std::optional(DurationValue{*parsed}) : std::nullopt;
}

std::string format_cel_duration(DurationValue duration) {
  const std::int64_t whole = duration.value.count() / kNanosPerSecond;
  const std::int64_t nanos = duration.value.count() % kNanosPerSecond;
  const double seconds = static_cast<double>(whole) + static_cast<double>(nanos) / 1e9;
  char text[48];
  char* end = std::to_chars(text, text + sizeof text, seconds, std::chars_format::fixed).ptr;
  return std::string(text, end) + "s";
}

}  // namespace skiff::api::cel
