#include "startup_retry.hpp"

#include <catch2/catch_test_macros.hpp>

#include "support/fixture.hpp"

namespace skiff::membership::startup_retry_test {

TEST_CASE("a step of the start is retried for a limited time") {
  test::Loop loop;
  const auto store =
      test::finish(loop, store::Store::open(loop.env, store::make_memory_log(), {})).value();
  StartupRetry retry(loop.clock, "write", 1min);
  const auto after = [&](Error error) {
    return test::finish(loop, retry.wait_for_store(store.get(), std::move(error)));
  };
  CHECK(after(invalid("wrong")).error().message == "failed to write: wrong");
  loop.run(1h);
  CHECK(test::ok(after(unavailable("no leader"))));
  loop.run(1min);
  CHECK(after(unavailable("no leader")).error().message ==
        "failed to write within 60 s: no leader");
}

}  // namespace skiff::membership::startup_retry_test
