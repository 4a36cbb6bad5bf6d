// Virtual time for a simulated cluster, and each process's view of it.
#pragma once

#include <string>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/random.hpp"

namespace skiff::sim {

// Prints why the run cannot go on and ends the process, which runs one seed.
[[noreturn]] void abandon_run(const std::string& reason);

// Time is exact unless timers are coalesced. Then it alternates between a window and a gap, and a
// timer that is due in a gap fires when the next window starts. No timer is lost, but a periodic
// one fires once per gap, so a gap costs the same however long it is.
class Timeline {
 public:
  VirtualClock& clock() noexcept { return clock_; }
  // Starts the first of `count` periods now. Each begins with `window` of exact time.
  void coalesce(Duration window, Duration period, int count);
  // When a timer for `deadline` fires. `lag` is added if it is deferred.
  TimePoint firing_time(TimePoint deadline, Duration lag) const;

 private:
  VirtualClock clock_;
  TimePoint start_{};
  TimePoint end_{};
  Duration window_{};
  Duration period_{};
};

// Counts a process's wake-ups, and abandons the run if the process loops while time stands still.
class ProcessClock final : public Clock {
 public:
  // After a gap, processes with a smaller `lag` run first.
  ProcessClock(Timeline& timeline, std::string name, Duration lag)
      : timeline_(timeline), name_(std::move(name)), lag_(lag) {}

  TimePoint now() const noexcept override;
  WallTime wall() const noexcept override { return timeline_.clock().wall() + error_; }
  Task<void> sleep_until(TimePoint when) override;
  Task<void> wait_for_wall_step() override { return timeline_.clock().wait_for_wall_step(); }

  // Steps this process's calendar time so that it is off by `error`.
  void set_error(Duration error) {
    error_ = std::chrono::duration_cast<WallTime::duration>(error);
    timeline_.clock().jump_wall({});  // wakes the tasks that wait for a step
  }

  const std::string& name() const noexcept { return name_; }
  std::int64_t wake_ups() const noexcept { return wake_ups_; }

 private:
  Timeline& timeline_;
  std::string name_;
  Duration lag_;
  WallTime::duration error_{};
  std::int64_t wake_ups_ = 0;
  mutable TimePoint last_read_{};
  mutable std::int64_t reads_ = 0;  // of that instant
};

// A seeded source of choices.
class Rng {
 public:
  explicit Rng(std::uint64_t seed) : random_(seed) {}
  std::uint64_t seed() { return random_.next(); }
  std::uint64_t below(std::uint64_t bound) { return random_.below(bound); }
  bool percent(std::uint64_t probability) { return below(100) < probability; }
  Duration up_to(Duration limit) {
    return std::chrono::milliseconds(below(static_cast<std::uint64_t>(limit / 1ms) + 1));
  }

 private:
  SeededRandom random_;
};

}  // namespace skiff::sim
