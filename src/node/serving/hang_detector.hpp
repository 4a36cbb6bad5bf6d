// Tells a serving process that hangs from one that is busy, or waits for a CPU or for memory.
#pragma once

#include <sys/types.h>

#include <functional>
#include <optional>

#include "skiff/lib/base/clock.hpp"

namespace skiff::serving {

struct ProcessUsage {
  bool is_idle = false;  // all threads sleep or are stopped, and all its messages were read
  Duration cpu_time{};   // of the main thread
};

// Reads /proc. A process that is not there counts as busy. `control` is the node's socket to it.
ProcessUsage read_usage(pid_t pid, int control);

// It counts periods and not time, so that a pause of the node itself is one period at most.
class HangDetector {
 public:
  void message_received();
  // The process may need much CPU time for what it was sent.
  void message_sent() { messages_since_sent_ = 0; }
  // Call each kHeartbeatPeriod. `usage` is called only if heartbeats are missing.
  bool is_hung(const std::function<ProcessUsage()>& usage);

 private:
  int silent_periods_ = 0;
  int messages_since_sent_ = 0;
  std::optional<Duration> cpu_time_when_silent_;
};

}  // namespace skiff::serving
