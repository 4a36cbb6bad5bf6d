// How much memory the process may use and has left, and a limit on what one operation allocates.
// All sizes are in bytes. See docs/decisions/0026-memory-and-offloading.md.
#pragma once

#include <algorithm>
#include <cstddef>
#include <functional>
#include <new>

#include "skiff/base/clock.hpp"
#include "skiff/base/unique_fd.hpp"

namespace skiff {

// Compares the process's memory with the lowest of `machine_limit`, RLIMIT_DATA and RLIMIT_AS. It
// samples on demand, at most every few milliseconds, and costs nothing while the loop is idle.
//
// At most one instance per thread, created on the event loop's thread; the static functions refer
// to it. Without one, as in simulations, they report 4 GiB that are all available.
class MemoryMonitor {
 public:
  // `machine_limit` returns the physical memory or the cgroup's limit. It is called every second
  // at most.
  explicit MemoryMonitor(std::function<std::size_t()> machine_limit);
  ~MemoryMonitor();
  MemoryMonitor(const MemoryMonitor&) = delete;
  MemoryMonitor& operator=(const MemoryMonitor&) = delete;

  static std::size_t limit();
  static std::size_t available();
  // Whether less than a quarter is available. Stored data must not grow then.
  static bool is_low() { return available() < limit() / 4; }

 private:
  void sample();
  void measure_free_heap();

  std::function<std::size_t()> machine_limit_;
  UniqueFd statm_;
  TimePoint next_sample_{}, next_limits_{}, next_heap_{};
  std::size_t resident_limit_ = SIZE_MAX, data_limit_ = SIZE_MAX, address_limit_ = SIZE_MAX;
  std::size_t limit_ = 0;
  std::size_t available_ = 0;
  std::size_t heap_free_ = 0, heap_used_ = 0;  // as of the last measure_free_heap()
};

// Limits the net size of the documents and text that the current thread builds while the object
// exists. Code that can turn a small input into a large output reports it with charge(), which does
// nothing outside such a scope. An inner scope replaces the outer one.
//
// Exceeded is thrown like any allocation failure, so only code without side effects belongs in the
// scope, and it must not suspend.
class AllocationLimit {
 public:
  struct Exceeded : std::bad_alloc {};

  explicit AllocationLimit(std::size_t bytes) noexcept;
  ~AllocationLimit() { current_ = outer_; }
  AllocationLimit(const AllocationLimit&) = delete;
  AllocationLimit& operator=(const AllocationLimit&) = delete;

  static void charge(std::size_t bytes) {
    if (current_ != nullptr && (current_->used_ += bytes) > current_->limit_) exceeded();
  }
  static void refund(std::size_t bytes) noexcept {
    if (current_ != nullptr) current_->used_ -= std::min(bytes, current_->used_);
  }

 private:
  [[noreturn]] static void exceeded();

  static inline constinit thread_local AllocationLimit* current_ = nullptr;  // NOLINT
  std::size_t limit_;
  std::size_t used_ = 0;
  AllocationLimit* outer_;
};

// Code::too_many_requests with a retry delay: the request may succeed once memory is released.
Error low_memory_error();

}  // namespace skiff
