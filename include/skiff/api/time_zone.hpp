// Time zones of the IANA database, in its own format (TZif, RFC 9636).
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::api {

class TimeZone {
 public:
  using Second = std::chrono::sys_seconds;

  TimeZone() = default;  // UTC
  // Parses the contents of a TZif file. Fails with bad_request on an out-of-bounds reference.
  static Result<TimeZone> parse(std::string_view tzif);
  // Looks up a zone in the tzdata embedded at build time. Fails with not_found.
  static Result<TimeZone> find(std::string_view name);

  // Local time minus UTC, and when that offset ends (Second::max(): never).
  struct Offset {
    std::chrono::seconds offset{};
    Second until = Second::max();
  };
  Offset at(Second when) const;

 private:
  struct Transition {
    Second at;
    std::chrono::seconds offset;
  };
  // A recurring daylight saving time transition: "the last Sunday of March at 2:00".
  struct Rule {
    enum class Kind : std::uint8_t { month_week_day, day_without_leap, day_of_year };
    Kind kind = Kind::month_week_day;
    int month = 0;
    int week = 0;
    int day = 0;
    std::chrono::seconds time{};  // local time of day; may be negative or exceed 24 h
    std::chrono::sys_seconds in(int year) const;  // as if local time were UTC
  };
  struct DstRule {
    std::chrono::seconds offset{};
    Rule begins;
    Rule ends;
  };
  class Reader;

  Result<void> parse_footer(std::string_view text);
  Offset offset_by_rule(Second when) const;

  std::vector<Transition> transitions_;
  std::chrono::seconds initial_offset_{};   // before all transitions
  std::chrono::seconds standard_offset_{};  // standard time after the last transition
  std::optional<DstRule> dst_;
};

}  // namespace skiff::api
