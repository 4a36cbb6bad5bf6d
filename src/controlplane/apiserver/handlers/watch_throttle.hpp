// Paces watch responses. Each event costs one system call per watch, so a large fan-out would delay
// other requests. Watches therefore share a fraction of the event loop: after sending, a watch
// batches events for a delay that grows with the number of active watches. The first event after an
// idle period is sent immediately.
#pragma once

#include <algorithm>
#include <cstdint>

#include "skiff/lib/base/clock.hpp"

namespace skiff::apiserver {

class WatchThrottle {
 public:
  // Call after each write to a watch. `slice` is per-watch state, initially 0. Returns how long to
  // batch events before the next write.
  Duration sent(TimePoint now, std::uint32_t& slice) {
    if (now - slice_start_ >= kSlice) {
      previously_active_ = now - slice_start_ < 2 * kSlice ? active_ : 0;
      active_ = 0;
      slice_start_ = now;
      ++slice_;
    }
    if (slice != slice_) ++active_;
    slice = slice_;
    const Duration delay = kDelayPerWatch * std::max(active_, previously_active_);
    return delay < kMinDelay ? Duration::zero() : std::min(delay, kMaxDelay);
  }

 private:
  static constexpr Duration kSlice = std::chrono::milliseconds(100);
  // A write costs about 5 us, so watches use at most a quarter of the event loop.
  static constexpr Duration kDelayPerWatch = std::chrono::microseconds(20);
  static constexpr Duration kMinDelay = std::chrono::milliseconds(1);  // less is not worth a timer
  static constexpr Duration kMaxDelay = std::chrono::milliseconds(100);
  TimePoint slice_start_{};
  std::uint32_t slice_ = 1;
  std::uint32_t active_ = 0;             // watches that have sent in this slice
  std::uint32_t previously_active_ = 0;  // in the previous slice
};

}  // namespace skiff::apiserver
