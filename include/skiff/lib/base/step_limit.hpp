// Bounds the memory and the CPU time of one pure step, such as those of offload(). The step's code
// reports to the static functions, which do nothing outside such a step.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <exception>
#include <new>
#include <utility>

namespace skiff {

// Applies to the current thread while it exists. An inner limit replaces the outer one's bytes. The
// step is ended by an exception, so it must have no side effects, and must not suspend.
class StepLimit {
 public:
  struct OutOfMemory : std::bad_alloc {};
  // The watchdog has found the step on a worker thread too slow. Never thrown on the event loop.
  struct OutOfTime : std::exception {};

  // `bytes` limits the net size of the documents and text that the step builds.
  explicit StepLimit(std::size_t bytes) noexcept
      : limit_(bytes), outer_(std::exchange(current_, this)) {}
  ~StepLimit() { current_ = outer_; }
  StepLimit(const StepLimit&) = delete;
  StepLimit& operator=(const StepLimit&) = delete;

  // Call in loops whose work is the product of two inputs.
  static void check_time() {
    // Cleared, so that destructors can build values while the stack unwinds.
    if (expired_.load(std::memory_order_relaxed) && expired_.exchange(false)) throw_out_of_time();
  }
  // Call where a small input can become a large output. Also checks the time.
  static void charge(std::size_t bytes) {
    if (current_ == nullptr) return;
    check_time();
    if ((current_->used_ += bytes) > current_->limit_) throw_out_of_memory();
  }
  static void refund(std::size_t bytes) noexcept {
    if (current_ != nullptr) current_->used_ -= std::min(bytes, current_->used_);
  }

 private:
  friend class WatchedStep;

  [[noreturn]] static void throw_out_of_memory();
  [[noreturn]] static void throw_out_of_time();

  static inline constinit thread_local StepLimit* current_ = nullptr;       // NOLINT
  static inline constinit thread_local std::atomic<bool> expired_ = false;  // NOLINT
  std::size_t limit_;
  std::size_t used_ = 0;
  StepLimit* outer_;
};

}  // namespace skiff
