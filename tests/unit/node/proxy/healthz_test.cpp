#include "healthz.hpp"

#include <catch2/catch_test_macros.hpp>

#include "support/loop.hpp"

namespace healthz_test {

using namespace skiff;

TEST_CASE("the proxy is unhealthy once its syncs have failed for a minute") {
  test::Loop loop;
  proxy::Healthz health(loop.env, "", 0, "nftables");
  CHECK(health.is_healthy());
  for (const bool healthy : {true, false}) {
    health.record_sync(false);
    loop.run(40s);
    CHECK(health.is_healthy() == healthy);
  }
  health.record_sync(true);
  CHECK(health.is_healthy());
}

}  // namespace healthz_test
