#include "skiff/lib/base/memory.hpp"

#include <sys/wait.h>
#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <csignal>
#include <vector>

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

}  // namespace
}  // namespace skiff::memory_test
