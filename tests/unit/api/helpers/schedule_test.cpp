#include <catch2/catch_test_macros.hpp>
#include <string>

#include "skiff/api/schedule.hpp"

namespace schedule_test {

using namespace skiff;
using namespace skiff::api;

namespace {

std::string text_of(const std::optional<CivilMinute>& m) {
  if (!m) return "never";
  const auto two = [](unsigned n) { return (n < 10 ? "0" : "") + std::to_string(n); };
  return std::to_string(m->year) + "-" + two(m->month) + "-" + two(m->day) + " " + two(m->hour) +
         ":" + two(m->minute);
}

}  // namespace

TEST_CASE("cron schedules compute the next run") {
  struct Row {
    const char* schedule;
    CivilMinute from;
    const char* next;
  };
  const CivilMinute thursday{2026, 1, 1, 12, 30};
  const Row rows[] = {
      {"* * * * *", thursday, "2026-01-01 12:30"},
      {"*/15 * * * *", thursday, "2026-01-01 12:30"},
      {"0 * * * *", thursday, "2026-01-01 13:00"},
      {"5-10,50/5 * * * *", thursday, "2026-01-01 12:50"},
      {"30 12 * * *", {2026, 1, 1, 12, 31}, "2026-01-02 12:30"},
      {"0 3 * * 1", thursday, "2026-01-05 03:00"},
      {"0 3 * * MON-tue", thursday, "2026-01-05 03:00"},
      {"0 0 13 * 5", thursday, "2026-01-02 00:00"},
      {"0 0 */13 * 5", thursday, "2026-01-02 00:00"},
      {"0 0 13 * *", thursday, "2026-01-13 00:00"},
      {"59 23 31 dec ?", thursday, "2026-12-31 23:59"},
      {"0 0 29 2 *", thursday, "2028-02-29 00:00"},
      {"0 0 31 * *", {2026, 1, 31, 0, 1}, "2026-03-31 00:00"},
      {"0 0 30 2 *", thursday, "never"},
      {"@yearly", thursday, "2027-01-01 00:00"},
      {"@weekly", thursday, "2026-01-04 00:00"},
      {"@hourly", {2026, 12, 31, 23, 1}, "2027-01-01 00:00"},
  };
  for (const Row& row : rows) {
    INFO(row.schedule);
    const auto schedule = Schedule::parse(row.schedule);
    REQUIRE(schedule.has_value());
    CHECK(text_of(schedule->next(row.from)) == row.next);
  }
  CHECK(Schedule::parse("@every 1h30m")->every() == 90min);
  CHECK(Schedule::parse("@every 10ms")->every() == 1s);
}

TEST_CASE("invalid cron schedules are rejected with a reason") {
  struct Row {
    const char* schedule;
    const char* message;
  };
  const Row rows[] = {
      {"", "empty spec string"},
      {"0 3 * *", "expected exactly 5 fields, found 4: [0 3 * *]"},
      {"60 * * * *", "end of range (60) above maximum (59): 60"},
      {"* * 0 * *", "beginning of range (0) below minimum (1): 0"},
      {"* * * * 7", "end of range (7) above maximum (6): 7"},
      {"5-2 * * * *", "beginning of range (5) beyond end of range (2): 5-2"},
      {"*/0 * * * *", "step of range should be a positive number: */0"},
      {"1/2/3 * * * *", "too many slashes: 1/2/3"},
      {"1-2-3 * * * *", "too many hyphens: 1-2-3"},
      {"x * * * *", "failed to parse int from x"},
      {"@sometimes", "unrecognized descriptor: @sometimes"},
      {"@every soon", "time: invalid duration \"soon\""},
  };
  for (const Row& row : rows) {
    INFO(row.schedule);
    const auto schedule = Schedule::parse(row.schedule);
    REQUIRE_FALSE(schedule.has_value());
    CHECK(schedule.error().message == row.message);
  }
}

}  // namespace schedule_test
