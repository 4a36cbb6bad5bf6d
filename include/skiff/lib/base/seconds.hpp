// Converts second counts and timestamps from API objects to values that are safe to compute with.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>

#include "skiff/lib/base/clock.hpp"

namespace skiff {

// Limited to 68 years either way, so that adding the result to a time cannot overflow.
inline std::chrono::seconds clamped_seconds(std::int64_t count) {
  return std::chrono::seconds(std::clamp<std::int64_t>(count, INT32_MIN, INT32_MAX));
}

// Like parse_time(), but limited to the years 1900 to 2190, so that the difference from the current
// time fits into a Duration (292 years), even with clamped_seconds() added.
inline Result<WallTime> parse_clamped_time(std::string_view text) {
  using namespace std::chrono;  // NOLINT
  SKIFF_TRY(const WallTime time, parse_time(text));
  return std::clamp<WallTime>(time, sys_days(1900y / January / 1), sys_days(2190y / January / 1));
}

}  // namespace skiff
