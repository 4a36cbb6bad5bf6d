// Parses and evaluates CronJob schedules.
#include "skiff/api/schedule.hpp"
#include "skiff/lib/base/text.hpp"

#include <algorithm>
#include <array>
#include <bit>
#include <charconv>
#include <cmath>
#include <span>
#include <string>
#include <vector>

namespace skiff::api {
namespace {

constexpr int kMaxYearsAhead = 8;  // the longest gap between leap days

struct Bounds {
  unsigned min;
  unsigned max;
  std::span<const std::string_view> names;  // of min, min + 1, ...
};

constexpr std::string_view kMonths[] = {"jan", "feb", "mar", "apr", "may", "jun",
                                        "jul", "aug", "sep", "oct", "nov", "dec"};
constexpr std::string_view kWeekdays[] = {"sun", "mon", "tue", "wed", "thu", "fri", "sat"};

constexpr Bounds kMinute{0, 59, {}};
constexpr Bounds kHour{0, 23, {}};
constexpr Bounds kDay{1, 31, {}};
constexpr Bounds kMonth{1, 12, kMonths};
constexpr Bounds kWeekday{0, 6, kWeekdays};

struct Shorthand {
  std::string_view name;
  std::string_view schedule;
};
constexpr Shorthand kShorthands[] = {
    {"@yearly", "0 0 1 1 *"}, {"@annually", "0 0 1 1 *"}, {"@monthly", "0 0 1 * *"},
    {"@weekly", "0 0 * * 0"}, {"@daily", "0 0 * * *"},    {"@midnight", "0 0 * * *"},
    {"@hourly", "0 * * * *"},
};

Result<unsigned> number(std::string_view text) {
  if (const auto value = parse_integer<unsigned>(text)) return *value;
  return bad_request("failed to parse int from " + std::string(text));
}

Result<unsigned> number_or_name(std::string_view text, const Bounds& bounds) {
  const auto name = std::ranges::find(bounds.names, lower(text));
  if (name != bounds.names.end()) {
    return bounds.min + static_cast<unsigned>(name - bounds.names.begin());
  }
  return number(text);
}

// `*`, `5`, `5-10`, each perhaps with a step: `/2`.
Result<std::uint64_t> parse_range(std::string_view text, const Bounds& bounds, bool* any) {
  const std::vector<std::string_view> parts = split(text, '/');
  const std::vector<std::string_view> ends = split(parts[0], '-');
  if (parts.size() > 2) return bad_request("too many slashes: " + std::string(text));
  unsigned first = bounds.min;
  unsigned last = bounds.max;
  const bool all = ends[0] == "*" || ends[0] == "?";
  if (!all) {
    if (ends.size() > 2) return bad_request("too many hyphens: " + std::string(text));
    SKIFF_TRY(first, number_or_name(ends[0], bounds));
    last = first;
    if (ends.size() == 2) {
      SKIFF_TRY(last, number_or_name(ends[1], bounds));
    } else if (parts.size() == 2) {
      last = bounds.max;  // "5/10" is "5-59/10"
    }
  }
  unsigned step = 1;
  if (parts.size() == 2) {
    SKIFF_TRY(step, number(parts[1]));
  }
  if (step == 0)
    return bad_request("step of range should be a positive number: " + std::string(text));
  if (all && step == 1) *any = true;
  const auto range_error = [&](const char* what, unsigned value, const char* relation,
                               unsigned bound) {
    return bad_request(
        fmt::format("{} of range ({}) {} ({}): {}", what, value, relation, bound, text));
  };
  if (first < bounds.min) return range_error("beginning", first, "below minimum", bounds.min);
  if (last > bounds.max) return range_error("end", last, "above maximum", bounds.max);
  if (first > last) return range_error("beginning", first, "beyond end of range", last);
  std::uint64_t bits = 0;
  for (std::uint64_t i = first; i <= last; i += step) bits |= std::uint64_t{1} << i;
  return bits;
}

Result<std::uint64_t> parse_field(std::string_view text, const Bounds& bounds, bool* any) {
  std::uint64_t bits = 0;
  for (const std::string_view range : split(text, ',')) {
    SKIFF_TRY(const std::uint64_t more, parse_range(range, bounds, any));
    bits |= more;
  }
  return bits;
}

std::chrono::year_month_day day_of(const CivilMinute& m) {
  return std::chrono::year(m.year) / std::chrono::month(m.month) / std::chrono::day(m.day);
}

void go_to_next_month(CivilMinute& m) {
  m = {m.month == 12 ? m.year + 1 : m.year, m.month == 12 ? 1 : m.month + 1, 1, 0, 0};
}

// The first set bit from `from` on; 64 when there is none.
unsigned next_bit(std::uint64_t bits, unsigned from) {
  if (from >= 64) return 64;
  return static_cast<unsigned>(std::countr_zero(bits >> from << from));
}

}  // namespace

Result<Schedule> Schedule::parse(std::string_view text) {
  Schedule out;
  if (text.empty()) return bad_request("empty spec string");
  if (text.starts_with("@every ")) {
    SKIFF_TRY(const Duration every, parse_go_duration(text.substr(7)));
    // Rounds down to whole seconds, with a minimum of one.
    out.every_ = std::max<Duration>(std::chrono::floor<std::chrono::seconds>(every), 1s);
    return out;
  }
  if (text.starts_with('@')) {
    const auto known = std::ranges::find(kShorthands, text, &Shorthand::name);
    if (known == std::end(kShorthands)) {
      return bad_request("unrecognized descriptor: " + std::string(text));
    }
    text = known->schedule;
  }
  const std::vector<std::string_view> fields = split_nonempty(text, " \t\n\v\f\r");
  if (fields.size() != 5) {
    std::string list;
    for (const std::string_view f : fields) list += (list.empty() ? "" : " ") + std::string(f);
    return bad_request(
        fmt::format("expected exactly 5 fields, found {}: [{}]", fields.size(), list));
  }
  bool any = false;
  SKIFF_TRY(out.minutes_, parse_field(fields[0], kMinute, &any));
  SKIFF_TRY(const std::uint64_t hours, parse_field(fields[1], kHour, &any));
  SKIFF_TRY(const std::uint64_t days, parse_field(fields[2], kDay, &out.any_day_));
  SKIFF_TRY(const std::uint64_t months, parse_field(fields[3], kMonth, &any));
  SKIFF_TRY(const std::uint64_t weekdays, parse_field(fields[4], kWeekday, &out.any_weekday_));
  out.hours_ = static_cast<std::uint32_t>(hours);
  out.days_ = static_cast<std::uint32_t>(days);
  out.months_ = static_cast<std::uint32_t>(months);
  out.weekdays_ = static_cast<std::uint32_t>(weekdays);
  return out;
}

bool Schedule::day_matches(const CivilMinute& m) const {
  const unsigned weekday = std::chrono::weekday(std::chrono::sys_days(day_of(m))).c_encoding();
  const bool by_day = ((days_ >> m.day) & 1U) != 0;
  const bool by_weekday = ((weekdays_ >> weekday) & 1U) != 0;
  return any_day_ || any_weekday_ ? by_day && by_weekday : by_day || by_weekday;
}

std::optional<CivilMinute> Schedule::next(CivilMinute m) const {
  const int last_year = m.year + kMaxYearsAhead;
  while (m.year <= last_year) {
    if (((months_ >> m.month) & 1U) == 0 || !day_of(m).ok()) {
      go_to_next_month(m);
      continue;
    }
    const unsigned minute = next_bit(minutes_, m.minute);
    if (minute == 64) m = {m.year, m.month, m.day, m.hour + 1, 0};
    const unsigned hour = day_matches(m) ? next_bit(hours_, m.hour) : 64;
    if (hour == 64) {
      m = {m.year, m.month, m.day + 1, 0, 0};
      continue;
    }
    if (hour != m.hour) m = {m.year, m.month, m.day, hour, 0};
    m.minute = next_bit(minutes_, m.minute);
    return m;
  }
  return std::nullopt;
}

Result<Duration> parse_go_duration(std::string_view text) {
  struct Unit {
    std::string_view name;
    std::uint64_t nanoseconds;
  };
  static constexpr std::array<Unit, 8> kUnits{{{"ns", 1},
                                               {"us", 1'000},
                                               {"µs", 1'000},
                                               {"μs", 1'000},
                                               {"ms", 1'000'000},
                                               {"s", 1'000'000'000},
                                               {"m", 60'000'000'000},
                                               {"h", 3'600'000'000'000}}};
  const Error bad = bad_request("time: invalid duration \"" + std::string(text) + "\"");
  std::string_view rest = text;
  const bool negative = rest.starts_with('-');
  if (negative || rest.starts_with('+')) rest.remove_prefix(1);
  if (rest == "0") return Duration{};
  if (rest.empty()) return bad;
  const std::uint64_t limit = (std::uint64_t{1} << 63U) - (negative ? 0 : 1);
  std::uint64_t sum = 0;
  while (!rest.empty()) {
    std::string_view fraction = rest.substr(0, rest.find_first_not_of("0123456789."));
    rest.remove_prefix(fraction.size());
    const std::string_view whole = next_token(fraction, '.');
    const std::size_t letters = std::min(rest.find_first_of("0123456789."), rest.size());
    const auto unit = std::ranges::find(kUnits, rest.substr(0, letters), &Unit::name);
    rest.remove_prefix(letters);
    const auto count =
        parse_integer<std::uint64_t>(whole.empty() && !fraction.empty() ? "0" : whole);
    if (unit == kUnits.end() || !count || fraction.find('.') != fraction.npos) return bad;
    // Go rounds a fraction in this order, which can lose a nanosecond.
    double digits = 0, scale = 1;
    std::int64_t exact = 0;
    for (const char c : fraction) {
      if (__builtin_mul_overflow(exact, 10, &exact) ||
          __builtin_add_overflow(exact, c - '0', &exact))
        break;
      digits = static_cast<double>(exact);
      scale *= 10;
    }
    const double part = digits * (static_cast<double>(unit->nanoseconds) / scale);
    if (*count > (limit - sum) / unit->nanoseconds) return bad;
    sum += *count * unit->nanoseconds + static_cast<std::uint64_t>(part);
    if (sum > limit) return bad;
  }
  return Duration(static_cast<std::int64_t>(negative ? 0 - sum : sum));
}

std::string format_go_duration(Duration duration) {
  if (duration >= 1ms && duration < 1s) return fmt::format("{}ms", duration / 1ms);
  std::string out;
  if (duration >= 1h) out += fmt::format("{}h", duration / 1h);
  if (duration >= 1min) out += fmt::format("{}m", duration % 1h / 1min);
  return out + fmt::format("{}s", static_cast<double>(duration % 1min / 1ms) / 1000);
}

}  // namespace skiff::api
