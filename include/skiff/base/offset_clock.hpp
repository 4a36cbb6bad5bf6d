// The machine's clock, unless somebody who knows better says that it is wrong: boards without a
// battery start in 1970, and may never hear of the right time otherwise.
#pragma once

#include <optional>

#include "skiff/base/clock.hpp"

namespace skiff {

class SteeredClock final : public Clock {
 public:
  // `clock` outlives this.
  explicit SteeredClock(Clock& clock) : clock_(clock) {}

  TimePoint now() const noexcept override { return clock_.now(); }
  // The machine's time, or what was told plus the time since then.
  WallTime wall() const noexcept override;
  Task<void> sleep_until(TimePoint when) override { return clock_.sleep_until(when); }

  // It is `told` now, as far as another machine knows. A machine whose own time is within
  // `tolerance` of that is believed, from now on again, should it have been wrong before. True when
  // it is not believed.
  bool hear(WallTime told, Duration tolerance);

 private:
  Clock& clock_;
  std::optional<WallTime> told_;
  TimePoint at_{};
};

}  // namespace skiff
