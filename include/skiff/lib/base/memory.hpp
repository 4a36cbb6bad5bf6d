// How much memory the process may use and has left.
// All sizes are in bytes. memory_policy.hpp says what follows from them; see also
// docs/decisions/0026-memory-and-offloading.md.
#pragma once

#include <sys/types.h>

#include <cstddef>
#include <functional>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff {

// Compares the process's memory with the lowest of `machine_limit`, RLIMIT_DATA and RLIMIT_AS. It
// samples on demand, at most every few milliseconds, and costs nothing while the loop is idle.
//
// At most one instance per process. The static functions refer to it, and are thread-safe. Without
// one, as in simulations, they report 4 GiB that are all available.
class MemoryMonitor {
 public:
  // `machine_limit` returns the physical memory or the cgroup's limit. It is called every second
  // at most, on any thread.
  explicit MemoryMonitor(std::function<std::size_t()> machine_limit);
  ~MemoryMonitor();
  MemoryMonitor(const MemoryMonitor&) = delete;
  MemoryMonitor& operator=(const MemoryMonitor&) = delete;

  // The lower of own_limit() and the one that set_peer_limit() gave.
  static std::size_t limit();
  static std::size_t own_limit();
  // Keeps the process within the limit of another that has to hold the same data. SIZE_MAX: none.
  static void set_peer_limit(std::size_t bytes);
  static std::size_t available();
  // Counts memory as used that the store has released, but may need again at any time.
  static void set_reserved(std::size_t bytes);

 private:
  void sample();
  void trim_and_measure_heap();

  std::function<std::size_t()> machine_limit_;
  UniqueFd statm_;
  TimePoint next_sample_{}, next_limits_{}, next_heap_{};
  std::size_t resident_limit_ = SIZE_MAX, data_limit_ = SIZE_MAX, address_limit_ = SIZE_MAX;
  std::size_t own_limit_ = 0, peer_limit_ = SIZE_MAX;
  std::size_t available_ = 0, reserved_ = 0;
  std::size_t heap_free_ = 0, heap_used_ = 0;  // as of the last trim_and_measure_heap()
};

// While it exists, the memory of process `pid` counts as used: it is one of skiff's own, and shares
// the machine's limit. One that has exited, or that /proc does not show, counts as empty.
// Thread-safe.
class HelperMemory {
 public:
  explicit HelperMemory(pid_t pid);
  ~HelperMemory();
  HelperMemory(const HelperMemory&) = delete;
  HelperMemory& operator=(const HelperMemory&) = delete;

 private:
  UniqueFd statm_;
};

// Code::too_many_requests with a retry delay: the request may succeed once memory is released.
Error low_memory_error();

}  // namespace skiff
