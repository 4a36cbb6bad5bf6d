#include "skiff/program/daemon/heap_maintenance.hpp"

#include <sys/resource.h>

#include <algorithm>

#include "skiff/lib/base/heap.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/linux/huge_pages.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::daemon {

// Up to this size of the main heap, a huge page costs more memory than it saves time.
constexpr std::size_t kSmallHeapBytes = 32U << 20U;

Task<void> trim_memory(Clock* clock) {
  constexpr Duration kPeriod = 5s;
  // By then, SQLite has freed its cache, and the store has paged out what the work left unused.
  constexpr Duration kAfterWork = 25s;
  const auto cpu_time = [] {
    rusage usage{};
    ::getrusage(RUSAGE_SELF, &usage);
    return std::chrono::seconds(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
           std::chrono::microseconds(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec);
  };
  co_await clock->sleep_for(kPeriod);
  for (bool work_ended = true, follows_work = false, was_busy = false;;) {
    const TimePoint began = clock->now();
    if (sys::main_heap().size() <= kSmallHeapBytes) sys::avoid_huge_pages();
    release_free_memory();
    // Trimming takes longer on a large heap, so the pauses grow with it.
    const Duration took = clock->now() - began;
    if (work_ended || follows_work) sys::drop_program_pages();
    follows_work = std::exchange(work_ended, false);
    const TimePoint earliest = began + 200 * took;
    const TimePoint latest =
        began + std::clamp<Duration>(2000 * took, follows_work ? kAfterWork : 1min, 15min);
    while (!work_ended && clock->now() < latest) {
      const auto before = cpu_time();
      co_await clock->sleep_for(kPeriod);
      if (cpu_time() - before > kPeriod / 50) {
        was_busy = true;
      } else if (clock->now() >= earliest) {
        work_ended = std::exchange(was_busy, false);
      }
    }
  }
}

Task<void> use_huge_pages(Env env) {
  constexpr std::size_t kLargeHeapBytes = 128U << 20U;
  constexpr long kMinPageFaults = 2000;  // NOLINT: the type of ru_minflt
  if (!sys::huge_pages_allowed()) co_return;
  for (rusage before{}, usage{};;) {
    const std::span<std::byte> heap = sys::main_heap();
    const bool large = heap.size() >= kLargeHeapBytes;
    ::getrusage(RUSAGE_THREAD, &usage);
    // Only page faults add small pages. Compacting memory for huge pages adds to memory pressure.
    if (large && usage.ru_minflt - before.ru_minflt >= kMinPageFaults &&
        memory_pressure() < Pressure::high) {
      before = usage;
      const std::span<std::byte> rest = heap.subspan(kSmallHeapBytes);
      co_await env.blocking->run([rest] { sys::collapse_resident_pages(rest); });
    }
    co_await env.clock->sleep_for(large ? 1s : 10s);
  }
}

}  // namespace skiff::daemon
