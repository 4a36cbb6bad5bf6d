// Paces watch responses. Each event costs one system call per watch, so a large fan-out would delay
// other requests. Watches therefore share a fraction of the event loop: after sending, a watch
// batches events for a delay that grows with the number of active watches. The first event after an
// idle period is sent immediately.
#pragma once

#include <algorithm>
#include <cstdint>

#include "skiff/base/clock.hpp"

namespace skiff::apiserver {

class WatchThrottle {
 public:
  // Call after each write to a watch. `slice` is per-watch state, initially 0. Returns how long to
  // batch events before the next write.
  Duration sent(TimePoint now, std::uint32_t& slice) {
    if (now - began_ >= kSlice) {
      before_ = now - began_ < 2 * kSlice ? active_ : 0;
      active_ = 0;
      began_ = now;
      ++slice_;
    }
    if (slice != slice_) ++active_;
    slice = slice_;
    const Duration pause = kShare * std::max(active_, before_);
    return pause < kMin ? Duration::zero() : std::min(pause, kMax);
  }

 private:
  static constexpr Duration kSlice = std::chrono::milliseconds(100);
  // A write costs about 5 us, so watches use at most a quarter of the event loop.
  static constexpr Duration kShare = std::chrono::microseconds(20);
  static constexpr Duration kMin = std::chrono::milliseconds(1);  // less is not worth a timer
  static constexpr Duration kMax = std::chrono::milliseconds(100);
  TimePoint began_{};
  std::uint32_t slice_ = 1;
  std::uint32_t active_ = 0;  // watches that have sent in this slice
  std::uint32_t before_ = 0;  // in the previous window
};

}  // namespace skiff::apiserver
