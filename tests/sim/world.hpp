// The simulation environment: an event loop, virtual time, a random source and a trace. It never
// reads the real clock, so a seed reproduces a run exactly.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "skiff/lib/base/env.hpp"

namespace skiff::sim {

// A seeded random number generator.
class Rng {
 public:
  explicit Rng(std::uint64_t seed) : random_(seed) {}
  bool chance(double p) { return p > 0 && static_cast<double>(random_.next() >> 11U) < p * 0x1p53; }
  std::size_t below(std::size_t bound) { return random_.below(bound); }
  Duration between(Duration low, Duration high) {
    if (high <= low) return low;
    return low + Duration(static_cast<Duration::rep>(
                     random_.below(static_cast<std::uint64_t>((high - low).count()))));
  }
  template <class T>
  const T& pick(const std::vector<T>& from) {
    return from[below(from.size())];
  }
  std::uint64_t seed() { return random_.next(); }
  Random& random() { return random_; }

 private:
  SeededRandom random_;
};

// Event counters for the report.
enum class Count : std::uint8_t {
  writes,       // acknowledged
  rejections,   // writes that were rejected
  unknown,      // writes whose outcome the client never learned
  reads,        // linearizable
  stale_reads,  // of whatever the server had
  events,       // given to watching clients
  watches,      // begun
  expired,      // watches that had to list again
  messages,
  lost,
  duplicated,
  reordered,
  partitions,
  kills,
  pauses,
  clock_faults,
  disk_errors,
  disk_full,
  slow_disks,
  lost_writes,  // unsynced disk writes forgotten at a crash
  compactions,
  snapshots,
  memberships,
  leaders,
  last
};
inline constexpr std::size_t kCounts = static_cast<std::size_t>(Count::last);
std::string_view name_of(Count count);
bool is_fault(Count count);

struct Violation {
  std::string rule;  // such as "lost-write"
  std::string text;
  Duration when{};
};

class World {
 public:
  // `trace`: null, or where every line of the trace goes.
  World(std::uint64_t seed, std::function<void(std::string_view)> trace);
  World(const World&) = delete;
  World& operator=(const World&) = delete;

  asio::io_context io;
  VirtualClock clock;
  TaskGroup tasks{io.get_executor()};

  // Returns a separate generator for each purpose, so that using one does not affect the others.
  Rng rng(std::string_view purpose) const;
  Duration now() const { return clock.now().time_since_epoch(); }
  Executor executor() { return io.get_executor(); }

  // Calls `f` after `delay`; calls due at one instant keep their order.
  void after(Duration delay, std::function<void()> f);
  Task<void> sleep(Duration d) { return clock.sleep_for(d); }

  // Runs for `d` of virtual time. Returns false on a livelock, in which time does not advance.
  bool run_for(Duration d);

  // Drops the pending timers and cancels all tasks.
  void end();

  // Adds a trace line, which is always hashed and is printed on request.
  void note(std::string_view what, int host = 0, std::int64_t a = 0, std::int64_t b = 0,
            std::string_view text = {});
  std::uint64_t hash() const { return hash_; }

  void count(Count c, std::uint64_t n = 1) { counts_[static_cast<std::size_t>(c)] += n; }
  const std::array<std::uint64_t, kCounts>& counts() const { return counts_; }

  // Records a violated invariant. The run continues, and only the first violations are kept.
  void violation(std::string rule, std::string text);
  const std::vector<Violation>& violations() const { return violations_; }
  bool tracing() const { return static_cast<bool>(trace_); }

 private:
  using Due = std::pair<TimePoint, std::uint64_t>;
  Task<void> wake(TimePoint when);
  void arm();

  std::uint64_t seed_;
  std::function<void(std::string_view)> trace_;
  std::uint64_t hash_ = 0xcbf29ce484222325U;
  std::array<std::uint64_t, kCounts> counts_{};
  std::vector<Violation> violations_;
  std::map<Due, std::function<void()>> due_;
  std::uint64_t next_ = 0;
  TimePoint armed_ = TimePoint::max();
};

// Combines two numbers into a hash.
std::uint64_t mix(std::uint64_t a, std::uint64_t b);

}  // namespace skiff::sim
