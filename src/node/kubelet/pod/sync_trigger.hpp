// Paces a level-triggered loop, so that no result of its body can make it spin.
#pragma once

#include "skiff/lib/base/env.hpp"

namespace skiff::kubelet {

class SyncTrigger {
 public:
  explicit SyncTrigger(Env env) : clock_(env.clock), changed_(env.executor) {}

  // Requests another iteration. Requests made before it starts are merged.
  void request();

  // Returns when the next iteration should start: after request(), or at `deadline`
  // (TimePoint::max() for none). Always suspends. After a burst of 100 it returns at most ten times
  // per second, and a deadline that the previous iteration did not advance is delayed by a second.
  Task<void> wait(TimePoint deadline);

  // The cause if wait() has been limiting the rate, once a minute at most. Otherwise null.
  const char* take_limit_cause();

 private:
  Task<void> wait_requested();

  Clock* clock_;
  Signal changed_;
  bool requested_ = false;
  TimePoint last_start_ = TimePoint::min();
  TimePoint next_slot_ = TimePoint::min();  // state of the rate limiter
  int stale_deadlines_ = 0;                 // consecutive
  const char* limit_cause_ = nullptr;
  TimePoint next_report_ = TimePoint::min();
};

}  // namespace skiff::kubelet
