// Parses TZif time zones and computes UTC offsets.
#include "skiff/api/time_zone.hpp"

#include <algorithm>

#include "helpers/time_zone_table.hpp"

namespace skiff::api {
namespace {

using std::chrono::seconds;

constexpr std::size_t kHeaderBytes = 44;
constexpr std::uint64_t kMaxZoneEntries = 100'000;

Error corrupt_error(const char* what) {
  return Error{Code::bad_request, std::string("not a time zone file: ") + what};
}

std::int64_t big_endian(std::string_view bytes) {
  std::uint64_t value = 0;
  for (const char c : bytes) value = value << 8U | static_cast<std::uint8_t>(c);
  const auto unused = static_cast<unsigned>(64 - 8 * bytes.size());
  return static_cast<std::int64_t>(value << unused) >> unused;  // with its sign
}

// The counts in a TZif header, and how long the data after it is.
struct Header {
  std::uint64_t utc_indicators;
  std::uint64_t standard_indicators;
  std::uint64_t leaps;
  std::uint64_t transitions;
  std::uint64_t types;
  std::uint64_t abbreviation_bytes;

  std::uint64_t size(std::uint64_t time) const {
    return transitions * (time + 1) + types * 6 + abbreviation_bytes + leaps * (time + 4) +
           standard_indicators + utc_indicators;
  }
};

Result<Header> read_header(std::string_view text) {
  if (text.size() < kHeaderBytes || !text.starts_with("TZif")) return corrupt_error("no header");
  const auto count = [&](std::size_t i) {
    return static_cast<std::uint64_t>(big_endian(text.substr(20 + 4 * i, 4))) & 0xffffffffU;
  };
  const Header h{count(0), count(1), count(2), count(3), count(4), count(5)};
  for (std::size_t i = 0; i < 6; ++i) {
    if (count(i) > kMaxZoneEntries) return corrupt_error("too many entries");
  }
  if (h.types == 0) return corrupt_error("no types");
  return h;
}

}  // namespace

// Reads the POSIX TZ string at the end of a file: "CET-1CEST,M3.5.0,M10.5.0/3".
class TimeZone::Reader {
 public:
  explicit Reader(std::string_view text) : rest_(text) {}

  bool done() const { return rest_.empty(); }
  bool take(char c) {
    if (!rest_.starts_with(c)) return false;
    rest_.remove_prefix(1);
    return true;
  }
  bool name() {
    const auto letter = [](char c) { return (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z'); };
    const bool quoted = take('<');
    std::size_t size = 0;
    while (size < rest_.size() && (quoted ? rest_[size] != '>' : letter(rest_[size]))) ++size;
    rest_.remove_prefix(size);
    return size > 0 && (!quoted || take('>'));
  }
  std::optional<int> number() {
    int value = 0;
    std::size_t digits = 0;
    for (; digits < rest_.size() && rest_[digits] >= '0' && rest_[digits] <= '9'; ++digits) {
      if (digits == 4) return std::nullopt;
      value = value * 10 + (rest_[digits] - '0');
    }
    if (digits == 0) return std::nullopt;
    rest_.remove_prefix(digits);
    return value;
  }
  // [+-]hh[:mm[:ss]]
  std::optional<seconds> time() {
    const bool negative = take('-');
    if (!negative) take('+');
    const std::optional<int> hours = number();
    if (!hours) return std::nullopt;
    seconds sum = std::chrono::hours(*hours);
    for (const seconds unit : {seconds(60), seconds(1)}) {
      if (!take(':')) break;
      const std::optional<int> more = number();
      if (!more) return std::nullopt;
      sum += *more * unit;
    }
    return negative ? -sum : sum;
  }
  std::optional<Rule> rule() {
    Rule r;
    if (take('M')) {
      const auto month = number();
      const auto week = take('.') ? number() : std::nullopt;
      const auto day = take('.') ? number() : std::nullopt;
      if (!month || !week || !day || *month < 1 || *month > 12 || *week < 1 || *week > 5 ||
          *day > 6) {
        return std::nullopt;
      }
      r = {Rule::Kind::month_week_day, *month, *week, *day, {}};
    } else {
      r.kind = take('J') ? Rule::Kind::day_without_leap : Rule::Kind::day_of_year;
      const auto day = number();
      if (!day || *day > 365) return std::nullopt;
      r.day = *day;
    }
    r.time = std::chrono::hours(2);
    if (!take('/')) return r;
    const auto at = time();
    if (!at) return std::nullopt;
    r.time = *at;
    return r;
  }

 private:
  std::string_view rest_;
};

std::chrono::sys_seconds TimeZone::Rule::in(int year) const {
  using namespace std::chrono;
  const sys_days first = std::chrono::year(year) / January / 1;
  if (kind == Kind::day_of_year) return first + days(day) + time;
  if (kind == Kind::day_without_leap) {
    const bool after_february = std::chrono::year(year).is_leap() && day >= 60;
    return first + days(after_february ? day : day - 1) + time;
  }
  const auto m = std::chrono::year(year) / std::chrono::month(static_cast<unsigned>(month));
  const weekday wanted(static_cast<unsigned>(day));
  const sys_days date =
      week == 5 ? sys_days(m / wanted[last]) : sys_days(m / wanted[static_cast<unsigned>(week)]);
  return date + time;
}

Result<TimeZone> TimeZone::parse(std::string_view text) {
  SKIFF_TRY(Header h, read_header(text));
  std::size_t time = 4;
  if (text[4] != '\0') {
    // Version 2 and later: the same again with 64 bits, and rules for the future.
    const std::size_t skipped = kHeaderBytes + h.size(4);
    if (text.size() < skipped) return corrupt_error("truncated");
    text.remove_prefix(skipped);
    SKIFF_TRY(h, read_header(text));
    time = 8;
  }
  if (text.size() < kHeaderBytes + h.size(time)) return corrupt_error("truncated");
  const std::string_view times = text.substr(kHeaderBytes);
  const std::string_view type_indexes = times.substr(h.transitions * time);
  const std::string_view types = type_indexes.substr(h.transitions);
  const auto offset = [&](std::size_t type) {
    return seconds(big_endian(types.substr(type * 6, 4)));
  };
  TimeZone zone;
  zone.initial_offset_ = offset(0);
  for (std::size_t i = 0; i < h.transitions; ++i) {
    const auto type = static_cast<std::uint8_t>(type_indexes[i]);
    const Second at{seconds(big_endian(times.substr(i * time, time)))};
    if (type >= h.types) return corrupt_error("an unknown type");
    if (i > 0 && at <= zone.transitions_.back().at) return corrupt_error("times out of order");
    zone.transitions_.push_back({at, offset(type)});
  }
  zone.standard_offset_ =
      h.transitions == 0 ? zone.initial_offset_ : zone.transitions_.back().offset;
  if (time == 4) return zone;
  std::string_view footer = text.substr(kHeaderBytes + h.size(time));
  if (!footer.starts_with('\n') || footer.find('\n', 1) == std::string_view::npos) {
    return corrupt_error("no footer");
  }
  footer = footer.substr(1, footer.find('\n', 1) - 1);
  if (!footer.empty()) SKIFF_CHECK(zone.parse_footer(footer));
  return zone;
}

// In a POSIX TZ string, offsets west of Greenwich are positive.
Result<void> TimeZone::parse_footer(std::string_view text) {
  Reader reader(text);
  const auto west = reader.name() ? reader.time() : std::nullopt;
  if (!west) return corrupt_error("a footer without an offset");
  standard_offset_ = -*west;
  if (reader.done()) return {};
  DstRule dst;
  dst.offset = standard_offset_ + 1h;
  if (!reader.name()) return corrupt_error("a footer without a name for summer time");
  if (!reader.take(',')) {
    const auto offset = reader.time();
    if (!offset || !reader.take(',')) return corrupt_error("a footer without rules");
    dst.offset = -*offset;
  }
  const auto begins = reader.rule();
  const auto ends = begins && reader.take(',') ? reader.rule() : std::nullopt;
  if (!ends || !reader.done()) return corrupt_error("a footer without rules");
  dst.begins = *begins;
  dst.ends = *ends;
  dst_ = dst;
  return {};
}

Result<TimeZone> TimeZone::find(std::string_view name) {
  const auto files = time_zone_files();
  const auto at = std::ranges::lower_bound(files, name, {}, &TimeZoneFile::name);
  if (at == files.end() || at->name != name) {
    return Error{Code::not_found, "unknown time zone " + std::string(name)};
  }
  return parse(at->tzif);
}

TimeZone::Offset TimeZone::at(Second when) const {
  const auto next = std::ranges::upper_bound(transitions_, when, {}, &Transition::at);
  if (next == transitions_.end()) return offset_by_rule(when);
  return {next == transitions_.begin() ? initial_offset_ : std::prev(next)->offset, next->at};
}

TimeZone::Offset TimeZone::offset_by_rule(Second when) const {
  if (!dst_) return {standard_offset_, Second::max()};
  const auto day = std::chrono::floor<std::chrono::days>(when);
  const int year = static_cast<int>(std::chrono::year_month_day(day).year());
  // The transitions of the adjacent years, in order; the first one after `when` ends the present
  // offset.
  std::vector<Transition> changes;
  for (int y = year - 1; y <= year + 1; ++y) {
    changes.push_back({dst_->begins.in(y)-standard_offset_, dst_->offset});
    changes.push_back({dst_->ends.in(y)-dst_->offset, standard_offset_});
  }
  std::ranges::sort(changes, {}, &Transition::at);
  const auto next = std::ranges::upper_bound(changes, when, {}, &Transition::at);
  const seconds offset = next == changes.begin() ? standard_offset_ : std::prev(next)->offset;
  return {offset, next == changes.end() ? Second::max() : next->at};
}

}  // namespace skiff::api
