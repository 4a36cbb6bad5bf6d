#include "skiff/lib/base/strand.hpp"

#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>
#include <latch>

#include "skiff/lib/base/offload.hpp"
#include "skiff/lib/base/owner_check.hpp"
#include "skiff/lib/base/program.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/supervisor.hpp"

namespace strand_test {

using namespace skiff;

// Catch2 is not thread-safe, so only the event loop checks anything.
struct Strands {
  explicit Strands(std::size_t threads) : pool(supervisor.env(), threads) {}
  void run(const std::function<Task<void>()>& test) { run_to_completion(io, test()); }

  asio::io_context io{1};
  RealClock clock;
  Supervisor supervisor{Env{io.get_executor(), &clock}};
  StrandPool pool;
  Env a = pool.make_strand("a"), b = pool.make_strand("b");
};

TEST_CASE("a call on a strand returns its result or exception") {
  Strands s(GENERATE(0, 2));
  const OffloadPool workers(1);
  const auto offloads = [&]() -> Task<bool> {
    bool on_worker = false;
    const auto step = [&] { return offload([&] { on_worker = is_on_worker(); }); };
    (co_await run_offloading("a", step)).value();
    co_return on_worker&& is_running_on(s.a.executor) && !is_running_on(s.b.executor);
  };
  s.run([&]() -> Task<void> {
    const bool stayed = co_await run_on(component_env(s.a, "part").executor, offloads);
    CHECK(stayed);
    CHECK_THROWS_AS(co_await call_on(s.a.executor, [] { throw std::range_error(""); }),
                    std::range_error);
    CHECK_FALSE(is_running_on(s.a.executor));
    Signal of_b(s.b.executor);
    CHECK_THROWS(co_await run_on(s.a.executor, of_b.wait()));
  });
}

TEST_CASE("the owner check tells strands and threads apart") {
  Strands s(GENERATE(0, 2));
  BlockingPool pool(1);
  const Executor loop = s.supervisor.env().executor;
  const auto usable = [&] {
    return fmt::format("{}{}{}", may_use_state_of(loop) ? "loop" : "",
                       may_use_state_of(s.a.executor) ? "a" : "",
                       may_use_state_of(s.b.executor) ? "b" : "");
  };
  std::string seen;
  const auto look = [&] { seen = usable(); };
  CHECK(usable() == "loopab");  // nothing runs yet
  s.run([&]() -> Task<void> {
    CHECK(usable() == "loop");
    co_await call_on(component_env(s.supervisor.env(), "store").executor, look);
    CHECK(seen == "loop");
    co_await call_on(component_env(s.a, "part").executor, look);
    CHECK(seen == "a");
    const auto blocks = [&] { return pool.run(usable); };
    seen = co_await run_on(s.b.executor, blocks);
    CHECK(seen.empty());
    seen = "unchanged";
    std::thread(look).join();
    CHECK(seen.empty());
  });
}

TEST_CASE("a cancelled caller waits for its task on a strand") {
  Strands s(GENERATE(0, 2));
  int ended = 0;
  const auto wait = [&](Duration time) -> Task<void> {
    const ScopeExit count([&] { ++ended; });
    co_await s.clock.sleep_for(time);
  };
  s.run([&]() -> Task<void> {
    for (int i = 1; i <= 200; ++i) {  // every other task ends as its cancellation arrives
      co_await race(run_on(s.a.executor, wait(i % 2 * 1h)), yield());
      REQUIRE(ended == i);
    }
  });
}

TEST_CASE("a busy strand holds up neither another nor the event loop") {
  Strands s(2);
  std::latch busy(1), released(1);
  asio::post(s.a.executor, [&] {
    busy.count_down();
    released.wait();
  });
  busy.wait();
  s.run([&]() -> Task<void> {
    co_await run_on(s.b.executor, s.clock.sleep_for(1ms));
    released.count_down();
    co_await run_on(s.a.executor, yield());
  });
}

TEST_CASE("a failure on a strand is reported on the event loop") {
  Strands s(GENERATE(0, 2));
  TaskGroup tasks(s.a.executor);
  Signal reported(s.io.get_executor());
  s.supervisor.stop_restarting();
  s.supervisor.on_incident([&](const Subject&, std::string_view, std::string) {
    CHECK(is_running_on(s.io.get_executor()));
    reported.notify_all();
  });
  const auto stop = [&]() -> Task<void> { co_await tasks.cancel_and_join(); };
  s.run([&]() -> Task<void> {
    co_await call_on(s.a.executor, [&] { supervise(s.a, "part", tasks, [](TaskGroup&) {}); });
    CHECK(s.supervisor.inject_exception("part"));
    co_await reported.wait();
    CHECK(s.supervisor.failures().size() == 1);
    co_await run_on(s.a.executor, stop());
    CHECK(s.supervisor.failures().empty());
  });
}

}  // namespace strand_test
