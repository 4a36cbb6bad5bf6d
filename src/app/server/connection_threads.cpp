#include "server/connection_threads.hpp"

#include <sched.h>

#include "process/process.hpp"
#include "process/watchdog_options.hpp"
#include "skiff/base/text.hpp"

namespace skiff::app {
namespace {

Result<std::size_t> connection_thread_count() {
  constexpr std::size_t kMaxDefault = 8, kMax = 64;
  if (const char* text = std::getenv("SKIFF_CONNECTION_THREADS"); text != nullptr && *text != 0) {
    const auto count = parse_integer<std::size_t>(text);
    if (count && *count <= kMax) return *count;
    return bad_request("SKIFF_CONNECTION_THREADS: expected a number from 0 to 64");
  }
  cpu_set_t allowed;
  // The call fails only if the machine has more CPUs than the set can hold.
  if (::sched_getaffinity(0, sizeof allowed, &allowed) != 0) return kMaxDefault;
  return std::min(static_cast<std::size_t>(CPU_COUNT(&allowed)) / 2, kMaxDefault);
}

}  // namespace

Result<http::ConnectionThreads> connection_threads() {
  SKIFF_TRY(const std::size_t count, connection_thread_count());
  SKIFF_TRY(const Watchdog::Options main_loop, watchdog_options());
  struct Monitors {
    explicit Monitors(Duration timeout) : watchdog({.timeout = timeout}) {}
    MemoryMonitor memory{sys::MemoryLimitReader()};
    Watchdog watchdog;
  };
  const auto prepare = [timeout = main_loop.timeout] {
    return std::make_shared<Monitors>(timeout);
  };
  return http::ConnectionThreads{count, prepare};
}

}  // namespace skiff::app
