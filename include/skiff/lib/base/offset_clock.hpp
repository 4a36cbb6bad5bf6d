// The system clock, corrected by the time that another machine reports. Boards without a
// battery-backed clock boot in 1970 and may have no other time source.
#pragma once

#include <optional>

#include "skiff/lib/base/clock.hpp"

namespace skiff {

class OffsetClock final : public Clock {
 public:
  // `clock` outlives this.
  explicit OffsetClock(Clock& clock) : clock_(clock) {}

  TimePoint now() const noexcept override { return clock_.now(); }
  // Returns the system time or, if corrected, the reported time plus the time elapsed since.
  WallTime wall() const noexcept override;
  Task<void> sleep_until(TimePoint when) override { return clock_.sleep_until(when); }
  Task<void> wait_for_wall_step() override { return clock_.wait_for_wall_step(); }

  // Records that another machine reports the time `reported`. If the system clock is within
  // `tolerance` of it, any earlier correction is dropped. Returns true if a correction is in
  // effect.
  bool observe_time(WallTime reported, Duration tolerance);

 private:
  Clock& clock_;
  std::optional<WallTime> reference_time_;
  TimePoint observed_at_{};
};

}  // namespace skiff
