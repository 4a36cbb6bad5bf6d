// The injectable clock: no code outside base reads the system clocks. VirtualClock runs a whole
// control plane in simulated time.
#pragma once

#include <fmt/format.h>

#include <boost/asio/io_context.hpp>
#include <boost/asio/steady_timer.hpp>
#include <chrono>
#include <cstdint>
#include <list>
#include <map>

#include "skiff/lib/base/task.hpp"

namespace skiff {

using namespace std::chrono_literals;  // NOLINT: duration literals are used everywhere

using Duration = std::chrono::nanoseconds;
using TimePoint = std::chrono::time_point<std::chrono::steady_clock, Duration>;  // monotonic
using WallTime = std::chrono::time_point<std::chrono::system_clock, std::chrono::microseconds>;

class Clock {
 public:
  virtual ~Clock() = default;
  // Monotonic time, for measuring and waiting.
  virtual TimePoint now() const noexcept = 0;
  // Calendar time (UTC), for timestamps in objects, certificates and logs. May jump.
  virtual WallTime wall() const noexcept = 0;
  // Returns at or after `when`. Throws operation_aborted when the task is cancelled.
  virtual Task<void> sleep_until(TimePoint when) = 0;
  // Returns when calendar time is next stepped, or the machine resumes from suspend. The default
  // never returns.
  virtual Task<void> wait_for_wall_step();

  Task<void> sleep_for(Duration d) { return sleep_until(now() + d); }
  // Returns once calendar time has reached `when`, also if it is stepped meanwhile.
  Task<void> sleep_until_wall(WallTime when);
};

class RealClock final : public Clock {
 public:
  TimePoint now() const noexcept override;
  WallTime wall() const noexcept override;
  Task<void> sleep_until(TimePoint when) override;
  Task<void> wait_for_wall_step() override;  // holds one file descriptor while it waits
};

// A manually advanced clock. Tasks with the same deadline wake in the order they began to sleep.
class VirtualClock final : public Clock {
 public:
  explicit VirtualClock(WallTime start = WallTime{std::chrono::seconds{1'767'225'600}});
  TimePoint now() const noexcept override { return now_; }
  WallTime wall() const noexcept override;
  Task<void> sleep_until(TimePoint when) override;
  Task<void> wait_for_wall_step() override;

  // Advances to the earliest deadline and wakes its task. Returns false if no task is sleeping.
  bool advance_to_next();
  // Runs `io` until `end`, advancing time whenever no handler is ready.
  void run_until(asio::io_context& io, TimePoint end);
  void run_for(asio::io_context& io, Duration d) { run_until(io, now_ + d); }
  // Calendar time jumps by `d`; monotonic time does not.
  void jump_wall(Duration d);

 private:
  TimePoint now_{};
  WallTime start_;
  Duration skew_{};
  std::uint64_t next_ = 0;
  std::map<std::pair<TimePoint, std::uint64_t>, asio::steady_timer*> sleepers_;
  std::list<Signal*> step_waiters_;
};

// Cancels `task` after `limit` and returns Code::timeout with `what` in the message.
template <class T>
Task<Result<T>> with_timeout(Clock& clock, Duration limit, std::string what, Task<Result<T>> task) {
  auto outcome = co_await race_for(std::move(task), clock.sleep_for(limit));
  if (outcome) co_return std::move(*outcome);
  const auto ms = std::chrono::duration_cast<std::chrono::milliseconds>(limit).count();
  co_return Error{Code::timeout, fmt::format("{}: timed out after {} ms", what, ms)};
}

// RFC 3339 in UTC. Seconds: metav1.Time ("2026-11-23T18:15:48Z"); micros: metav1.MicroTime.
std::string format_time(WallTime t);
std::string format_micro_time(WallTime t);
// Accepts what metav1.Time and MicroTime accept (RFC 3339 with optional fraction and offset).
Result<WallTime> parse_time(std::string_view text);

}  // namespace skiff
