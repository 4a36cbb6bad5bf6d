// A clock corrected by another machine's time.
#include "skiff/base/offset_clock.hpp"

namespace skiff {

WallTime SteeredClock::wall() const noexcept {
  if (!told_) return clock_.wall();
  return *told_ + std::chrono::duration_cast<std::chrono::microseconds>(clock_.now() - at_);
}

bool SteeredClock::hear(WallTime told, Duration tolerance) {
  told_.reset();
  if (std::chrono::abs(clock_.wall() - told) <= tolerance) return false;
  told_ = told;
  at_ = clock_.now();
  return true;
}

}  // namespace skiff
