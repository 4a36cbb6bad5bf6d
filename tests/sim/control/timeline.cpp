#include "timeline.hpp"

#include <cstdio>
#include <cstdlib>

namespace skiff::sim {

void abandon_run(const std::string& reason) {
  std::printf("  %s\n", reason.c_str());
  std::fflush(stdout);
  std::_Exit(1);
}

void Timeline::coalesce(Duration window, Duration period, int count) {
  start_ = clock_.now();
  end_ = start_ + count * period;
  window_ = window;
  period_ = period;
}

TimePoint Timeline::firing_time(TimePoint deadline, Duration lag) const {
  if (deadline <= clock_.now() || deadline >= end_) return deadline;
  const Duration offset = (deadline - start_) % period_;
  return offset < window_ ? deadline : deadline - offset + period_ + lag;
}

TimePoint ProcessClock::now() const noexcept {
  constexpr std::int64_t kMaxReads = 300'000;
  const TimePoint time = timeline_.clock().now();
  if (std::exchange(last_read_, time) != time) reads_ = 0;
  if (++reads_ > kMaxReads) abandon_run("spin: " + name_ + " loops without waiting");
  return time;
}

Task<void> ProcessClock::sleep_until(TimePoint when) {
  co_await timeline_.clock().sleep_until(timeline_.firing_time(when, lag_));
  ++wake_ups_;
}

}  // namespace skiff::sim
