// CronJob schedules: crontab(5), with the names, macros and error messages of
// github.com/robfig/cron.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::api {

// A calendar date and time, to the minute, without a time zone.
struct CivilMinute {
  int year = 1970;
  unsigned month = 1;  // 1 to 12
  unsigned day = 1;
  unsigned hour = 0;
  unsigned minute = 0;
  auto operator<=>(const CivilMinute&) const = default;
};

class Schedule {
 public:
  // `minute hour day-of-month month day-of-week`, or @hourly, @daily, ..., or `@every 1h30m`.
  // Errors are bad_request. Only the fields' ranges are limited; parsing takes linear time.
  static Result<Schedule> parse(std::string_view text);

  // The interval of an `@every` schedule; zero for calendar schedules.
  Duration every() const noexcept { return every_; }

  // Returns the first matching minute at or after `from`, or nullopt if there is none in the next
  // few years (30 February).
  std::optional<CivilMinute> next(CivilMinute from) const;

 private:
  bool day_matches(const CivilMinute& m) const;

  std::uint64_t minutes_ = 0;  // bit n is set if the value n matches
  std::uint32_t hours_ = 0;
  std::uint32_t days_ = 0;
  std::uint32_t months_ = 0;
  std::uint32_t weekdays_ = 0;  // 0: Sunday
  // Days match when either list names them, unless one of the lists was "*".
  bool any_day_ = false;
  bool any_weekday_ = false;
  Duration every_{};
};

// Parses a Go duration: "1h30m", "1.5s", "300ms". Errors are bad_request.
Result<Duration> parse_go_duration(std::string_view text);
// Formats a duration that is not negative as Go does, truncated to milliseconds: "1h0m1.5s".
std::string format_go_duration(Duration duration);

}  // namespace skiff::api
