#include <catch2/catch_test_macros.hpp>

#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/lib/base/scope_exit.hpp"

namespace mutex_test {

using namespace skiff;

TEST_CASE("a mutex admits one task at a time, and cancellation releases it") {
  asio::io_context io;
  VirtualClock clock;
  TaskGroup cancelled(io.get_executor());
  TaskGroup group(io.get_executor());
  Mutex mutex(io.get_executor());
  std::string order;
  auto hold = [&](char name, Duration time) -> Task<void> {
    const auto lock = co_await mutex.lock();
    order += name;
    const ScopeExit leave([&] { order += '.'; });
    co_await clock.sleep_for(time);
  };
  cancelled.spawn("holder", hold('a', 1h));
  cancelled.spawn("waiter", hold('x', 1s));
  group.spawn("b", hold('b', 1s));
  group.spawn("c", hold('c', 1s));
  clock.run_for(io, 10s);
  CHECK(order == "a");
  CHECK(!mutex.try_lock());
  cancelled.cancel();
  clock.run_for(io, 10s);
  CHECK(order == "a.b.c.");
  CHECK(!mutex.locked());
}

TEST_CASE("a released scope guard does nothing") {
  int calls = 0;
  {
    ScopeExit guard([&] { ++calls; });
    guard.release();
  }
  CHECK(calls == 0);
}

TEST_CASE("a back-off doubles up to its limit") {
  Backoff backoff(1s, 5s);
  for (const Duration expected : {1s, 2s, 4s, 5s, 5s}) CHECK(backoff.next() == expected);
  backoff.reset();
  CHECK(backoff.next() == 1s);
  CHECK(backoff.after(0) == 1s);
  CHECK(backoff.after(INT64_MAX) == 5s);
}

TEST_CASE("an error from errno has a reason, which annotate keeps") {
  const Error error = annotate(errno_error(ECONNREFUSED, "failed to connect"), "server");
  CHECK(error.reason == ErrorReason::from_errno(ECONNREFUSED));
  CHECK(error.reason != ErrorReason::from_errno(ENOENT));
  CHECK(error.reason != ErrorReason());
}

}  // namespace mutex_test
