// Lets pure work that is usually cheap run on the event loop, and stops it if it is not, so that
// the caller can repeat it on a worker thread. The work is counted, not timed, so simulations stay
// deterministic. See docs/internals/event-loop.md.
#pragma once

#include <cstddef>
#include <utility>

#include "skiff/lib/base/scope_exit.hpp"

namespace skiff {

// The unit of work takes up to 10 ns.
class LoopAllowance {
 public:
  static constexpr std::size_t kWork = 1'000'000;

  // Runs `work`, which must not suspend. Returns false if it was stopped by an exception from
  // charge(), or not started because earlier calls have used up the allowance.
  template <class F>
  bool attempt(F work) {
    if (spent_ > kWork) return false;
    const ScopeExit restore([outer = std::exchange(current_, this)] { current_ = outer; });
    try {
      work();
    } catch (const Exceeded&) {
      return false;
    }
    return true;
  }
  std::size_t spent() const noexcept { return spent_; }

  // Call before doing the work. Does nothing outside attempt().
  static void charge(std::size_t work) {
    if (current_ == nullptr) return;
    current_->spent_ += work <= kWork ? work : kWork + 1;
    if (current_->spent_ > kWork) throw Exceeded();
  }

 private:
  struct Exceeded {};
  static inline constinit thread_local LoopAllowance* current_ = nullptr;  // NOLINT
  std::size_t spent_ = 0;
};

}  // namespace skiff
