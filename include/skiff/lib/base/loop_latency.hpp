// Measures event loop latency. A request, timer or node heartbeat that arrives during an iteration
// must wait for it to end.
//
// An iteration (turn) is the time between two polls of sockets and timers. Measuring costs two
// clock reads where the loop makes a system call anyway, and nothing while idle.
#pragma once

#include <array>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/metrics.hpp"

namespace skiff {

class LoopLatency {
 public:
  // Measures this thread's event loop until destroyed; at most one instance per thread. Exports
  // skiff_loop_turn_seconds and skiff_loop_longest_turn_seconds.
  explicit LoopLatency(metrics::Registry& registry);
  ~LoopLatency();
  LoopLatency(const LoopLatency&) = delete;
  LoopLatency& operator=(const LoopLatency&) = delete;

  // Returns the longest iteration of this thread's loop in the last one to two minutes, or zero if
  // the loop is not measured.
  static Duration longest();

  // Hooks that asio.cpp calls around the event loop's blocking poll.
  static void on_iteration_end() noexcept;
  static void on_iteration_begin() noexcept;

 private:
  void record(TimePoint now, Duration iteration) noexcept;
  Duration longest_at(TimePoint now) const noexcept;

  metrics::Histogram& iterations_;
  TimePoint iteration_start_;
  TimePoint minute_;                   // start of the current minute
  std::array<Duration, 2> longest_{};  // for the current and the previous minute
};

}  // namespace skiff
