// A clock corrected by another machine's time.
#include "skiff/lib/base/offset_clock.hpp"

namespace skiff {

WallTime OffsetClock::wall() const noexcept {
  if (!reference_time_) return clock_.wall();
  return *reference_time_ +
         std::chrono::duration_cast<std::chrono::microseconds>(clock_.now() - observed_at_);
}

bool OffsetClock::observe_time(WallTime reported, Duration tolerance) {
  reference_time_.reset();
  if (std::chrono::abs(clock_.wall() - reported) <= tolerance) return false;
  reference_time_ = reported;
  observed_at_ = clock_.now();
  return true;
}

}  // namespace skiff
