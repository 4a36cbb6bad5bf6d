// Registers a step on a worker thread with the watchdog. Implemented in watchdog.cpp.
#pragma once

#include <pthread.h>
#include <unistd.h>

#include <atomic>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/offload.hpp"

namespace skiff {

// Lives on the worker thread for as long as the step runs.
class WatchedStep {
 public:
  explicit WatchedStep(StepOutput output);
  ~WatchedStep();
  WatchedStep(const WatchedStep&) = delete;
  WatchedStep& operator=(const WatchedStep&) = delete;

  // Called on the watchdog's thread; returns whether a step is running. A step that is found asleep
  // is charged `period`.
  static bool inspect_all(Duration timeout, Duration period);

 private:
  void inspect(Duration timeout, Duration period);

  StepOutput output_;
  std::atomic<bool>& expired_;  // of the worker's StepLimit
  pthread_t thread_ = ::pthread_self();
  pid_t id_ = ::gettid();
  clockid_t clock_{};
  Duration cpu_at_start_{}, asleep_{};
  bool sampled_ = false;  // the first sample may come right after the start
  bool logged_ = false;
};

}  // namespace skiff
