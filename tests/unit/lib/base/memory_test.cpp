#include "skiff/lib/base/memory.hpp"

#include <sys/wait.h>
#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <csignal>
#include <vector>

#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::memory_test {
namespace {

// A new monitor samples at once.
std::size_t available() {
  const MemoryMonitor monitor([] { return std::size_t{3} << 30U; });
  return MemoryMonitor::available();
}

TEST_CASE("memory: a helper process counts as used while it is registered and runs") {
  constexpr std::size_t kBytes = 64U << 20U;
  const std::vector<char> inherited(kBytes, 1);
  const pid_t child = ::fork();
  if (child == 0) {
    ::pause();
    ::_exit(inherited.back());
  }
  REQUIRE(child > 0);
  const ScopeExit reap([&] {
    ::kill(child, SIGKILL);
    ::waitpid(child, nullptr, 0);
  });
  const std::size_t halfway = available() - kBytes / 2;
  {
    const HelperMemory helper(child);
    CHECK(available() < halfway);
  }
  CHECK(available() > halfway);
  const HelperMemory helper(child);
  ::kill(child, SIGKILL);
  siginfo_t ended{};
  REQUIRE(::waitid(P_PID, static_cast<id_t>(child), &ended, WEXITED | WNOWAIT) == 0);
  CHECK(available() > halfway);
}

TEST_CASE("memory: the pressure rises through each level as memory is reserved") {
  constexpr std::size_t kLimit = std::size_t{3} << 30U;
  const auto pressure_with = [](std::size_t reserved) {
    const MemoryMonitor monitor([] { return kLimit; });
    MemoryMonitor::set_reserved(reserved);
    while (MemoryMonitor::available() > kLimit - reserved) ::usleep(1000);  // the next sample
    return memory_pressure();
  };
  CHECK(pressure_with(0) == Pressure::normal);
  // The test itself uses far less than the 192 MiB between two levels.
  for (const PressureLevel& level : kPressureLevels)
    CHECK(pressure_with(kLimit / level.denominator * level.numerator + 1) == level.pressure);
}

TEST_CASE("memory: a share has its bounds, and borrows only until the pressure is critical") {
  constexpr std::size_t kMiB = std::size_t{1} << 20U;
  SECTION("with memory available") {
    const MemoryMonitor monitor([] { return 3072 * kMiB; });
    CHECK(memory_share(Use::service_rules) == 768 * kMiB);
    CHECK(memory_share(Use::streams) == 384 * kMiB);
    CHECK(memory_share(Use::list_page) == 32 * kMiB);
  }
  SECTION("beside a smaller server") {
    const MemoryMonitor monitor([] { return 3072 * kMiB; });
    MemoryMonitor::set_peer_limit(1024 * kMiB);
    CHECK(memory_share(Use::events) == 128 * kMiB);
    CHECK(memory_share(Use::pod_files) == 768 * kMiB);
  }
  SECTION("with none available") {
    const std::vector<char> used(16 * kMiB, 1);
    const MemoryMonitor monitor([&] { return used.size() / 2; });
    CHECK(memory_share(Use::service_rules) == 2 * kMiB);
    CHECK(memory_share(Use::streams) == kMiB / 8);
    CHECK(memory_share(Use::raft_queue) == 2 * kMiB);
  }
}

}  // namespace
}  // namespace skiff::memory_test
