// Converts second counts from API objects to durations.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>

namespace skiff {

// Limited to 68 years either way, so that adding the result to a time cannot overflow.
inline std::chrono::seconds clamped_seconds(std::int64_t count) {
  return std::chrono::seconds(std::clamp<std::int64_t>(count, INT32_MIN, INT32_MAX));
}

}  // namespace skiff
