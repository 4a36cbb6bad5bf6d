// A thread that ends the process, with a crash report, when an event loop stalls.
//
// A stall is measured within one iteration of the loop, as the CPU time of its thread plus the time
// in which the watchdog finds that thread asleep. Time in which the process is stopped, frozen,
// suspended or waiting for a CPU does not count. Waiting for a disk is logged, but does not end the
// process, because a new one would have to wait as well.
//
// It also ends an iteration that is about to exhaust the memory. The kernel's out-of-memory kill
// would leave no report, so the object that causes it would never be quarantined.
//
// Offloaded steps (offload.hpp) are measured in the same way. One that exceeds a third of the
// timeout, or all of it for a response, has its stack logged and fails at its next
// StepLimit::check_time(). If it is still running after five times the timeout, the process ends
// with a crash report.
#pragma once

#include <chrono>
#include <functional>
#include <memory>

namespace skiff {

// Has the process's Watchdog, if any, watch the calling thread. Destroy it on the same thread.
class WatchedThread {
 public:
  WatchedThread();
  ~WatchedThread();

  // Mark the calling thread as idle or as busy, unless it is so already. It begins busy. asio.cpp
  // calls them around the event loop's poll.
  static void on_iteration_end() noexcept;
  static void on_iteration_begin() noexcept;

  struct State;

 private:
  std::unique_ptr<State> state_;
};

class Watchdog {
 public:
  struct Options {
    // The stall that aborts the process; zero for none. The loop is inspected six times in this
    // period, and a stall of a sixth of it logs the stack.
    std::chrono::nanoseconds timeout = std::chrono::seconds(30);
    // If set, called on the watchdog's thread at least once per `keep_alive_period`.
    std::function<void()> keep_alive;
    std::chrono::nanoseconds keep_alive_period = std::chrono::seconds(5);
    // If set, returns the bytes at which the kernel kills the process. Called on the watchdog's
    // thread. One iteration may not both take a quarter of that and leave less than an eighth.
    std::function<std::size_t()> memory_limit;
  };

  // Watches the event loop of the calling thread, and of each WatchedThread, until destroyed. At
  // most one instance per process.
  explicit Watchdog(Options options);
  ~Watchdog();
  Watchdog(const Watchdog&) = delete;
  Watchdog& operator=(const Watchdog&) = delete;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace skiff
