// A clock corrected by another machine's time.
#include "skiff/base/offset_clock.hpp"

namespace skiff {

WallTime OffsetClock::wall() const noexcept {
  if (!told_) return clock_.wall();
  return *told_ + std::chrono::duration_cast<std::chrono::microseconds>(clock_.now() - at_);
}

bool OffsetClock::observe_time(WallTime notified, Duration tolerance) {
  told_.reset();
  if (std::chrono::abs(clock_.wall() - notified) <= tolerance) return false;
  told_ = notified;
  at_ = clock_.now();
  return true;
}

}  // namespace skiff
