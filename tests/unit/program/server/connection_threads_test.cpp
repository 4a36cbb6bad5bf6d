#include "connection_threads.hpp"

#include <catch2/catch_test_macros.hpp>

namespace connection_threads_test {

using skiff::server::default_connection_threads;

TEST_CASE("the number of connection threads depends on the CPUs and the memory limit") {
  constexpr std::size_t kMiB = 1U << 20U;
  CHECK(default_connection_threads(1, 4096 * kMiB) == 0);
  CHECK(default_connection_threads(6, 4096 * kMiB) == 3);
  CHECK(default_connection_threads(64, 4096 * kMiB) == 8);
  CHECK(default_connection_threads(64, 256 * kMiB) == 1);
  CHECK(default_connection_threads(64, 128 * kMiB) == 0);
}

}  // namespace connection_threads_test
