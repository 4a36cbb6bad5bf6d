#include "connection_threads.hpp"

#include <sched.h>

#include "skiff/lib/base/memory.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/watchdog.hpp"

namespace skiff::server {
namespace {

// The stack of a thread takes 8 MiB of RLIMIT_DATA, even when unused.
constexpr std::size_t kMemoryPerThread = 256U << 20U;

std::size_t usable_cpus() {
  cpu_set_t allowed;
  // The call fails only if the machine has more CPUs than the set can hold.
  const bool known = ::sched_getaffinity(0, sizeof allowed, &allowed) == 0;
  return static_cast<std::size_t>(known ? CPU_COUNT(&allowed) : CPU_SETSIZE);
}

Result<std::size_t> thread_count() {
  constexpr std::size_t kMax = 64;
  if (const char* text = std::getenv("SKIFF_CONNECTION_THREADS"); text != nullptr && *text != 0) {
    const auto count = parse_integer<std::size_t>(text);
    if (count && *count <= kMax) return *count;
    return bad_request("SKIFF_CONNECTION_THREADS: expected a number from 0 to 64");
  }
  return default_connection_threads(usable_cpus(), MemoryMonitor::limit());
}

}  // namespace

std::size_t default_connection_threads(std::size_t cpus, std::size_t memory_limit) {
  constexpr std::size_t kMaxDefault = 8;
  return std::min({cpus / 2, memory_limit / kMemoryPerThread, kMaxDefault});
}

Result<http::ConnectionThreads> connection_threads() {
  SKIFF_TRY(const std::size_t count, thread_count());
  return http::ConnectionThreads{count, [] { return std::make_shared<WatchedThread>(); }};
}

std::size_t strand_threads() {
  constexpr std::size_t kStrands = 3;
  const std::size_t cpus = usable_cpus();
  return cpus == 1 ? 0 : std::min({cpus, MemoryMonitor::limit() / kMemoryPerThread, kStrands});
}

}  // namespace skiff::server
