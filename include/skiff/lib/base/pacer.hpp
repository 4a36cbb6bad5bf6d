// Splits work over iterations of the event loop. See docs/internals/event-loop.md.
#pragma once

#include <cstddef>
#include <list>

#include "skiff/lib/base/task.hpp"

namespace skiff {

// Tells one task when to yield: `if (counter.add(bytes)) co_await yield();`. The owner chooses the
// unit.
class YieldCounter {
 public:
  explicit YieldCounter(std::size_t work_per_yield) noexcept : limit_(work_per_yield) {}

  // Returns true each time the work since the last yield reaches the limit.
  [[nodiscard]] bool add(std::size_t work = 1) noexcept {
    if ((work_ += work) < limit_) return false;
    work_ = 0;
    return true;
  }

 private:
  std::size_t limit_;
  std::size_t work_ = 0;
};

// For many tasks that have work at the same moment, such as the watches of one large object. If
// each only yielded, all of them would still run in the next iteration, before any socket is
// polled.
//
// The unit of work is the time that it takes to parse one byte of JSON. Use on the event loop only.
// Must outlive the tasks that wait in it.
class Pacer {
 public:
  // Callers skip take_turn() for less work than this, so that ordinary requests never queue.
  static constexpr std::size_t kMinWork = 16 * 1024;

  // Returns when the current iteration has room for `work`. Callers are served in order.
  Task<void> take_turn(std::size_t work);

 private:
  std::list<std::size_t> waiting_;
  std::size_t spent_ = 0;  // since the last iteration that is known to have ended
};

}  // namespace skiff
