// Finds the namespace or the client whose work takes the process's memory and time, for the case
// that the kernel kills it without a report. It sees what runs in an Activity (activity.hpp), also
// on a thread of a BlockingPool.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <span>
#include <string_view>
#include <thread>

namespace skiff {

// The number of processes that the kernel has killed for lack of memory, in any cgroup. Blocks.
std::int64_t oom_kills_since_boot();

// Whose work it is: a namespace's or, if `ns` is empty, that of the client in `object`.
struct WorkOrigin {
  std::string_view ns;
  std::string_view object;  // "RESOURCE NAME", as make_printable() returns it
};

// Names come from API users. Cuts `text`, and replaces what a log or JSON would have to escape.
std::string_view make_printable(std::span<char> text) noexcept;

struct WorkProfile {
  std::int64_t oom_kills = 0;  // oom_kills_since_boot(), at most half a second old
  // Resident memory of the process, without files: the most since it last fell by a quarter.
  std::uint64_t peak_bytes = 0;
  // Empty if none has had much work. Of a namespace, it has the object with the most work.
  WorkOrigin busiest;
  std::uint64_t busiest_bytes = 0;  // the rise of `peak_bytes` during its work
};

// A thread that samples 50 times a second until this is destroyed. At most one per process.
class WorkSampler {
 public:
  // Both are called on that thread, and must not allocate: a thread that exhausts the memory holds
  // the allocator's lock most of the time. Origins for which `ignores` is true are not named.
  WorkSampler(std::function<bool(const WorkOrigin&)> ignores,
              std::function<void(const WorkProfile&)> changed);
  ~WorkSampler();
  WorkSampler(const WorkSampler&) = delete;
  WorkSampler& operator=(const WorkSampler&) = delete;

 private:
  std::atomic<bool> stopping_ = false;
  std::thread thread_;
};

}  // namespace skiff
