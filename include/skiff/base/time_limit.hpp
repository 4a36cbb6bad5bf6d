// Ends an offloaded step (offload.hpp) that the watchdog has found to use too much CPU time.
#pragma once

#include <atomic>
#include <exception>

namespace skiff {

class TimeLimit {
 public:
  struct Exceeded : std::exception {};

  // Call in loops whose work is the product of two inputs. Throws Exceeded, which offload() turns
  // into an error, if the calling thread's step has expired. Never throws on the event loop.
  static void check() {
    // Cleared, so that destructors can build values while the stack unwinds.
    if (expired_.load(std::memory_order_relaxed) && expired_.exchange(false)) throw Exceeded();
  }

 private:
  friend class WatchedStep;
  static inline constinit thread_local std::atomic<bool> expired_ = false;  // NOLINT
};

}  // namespace skiff
