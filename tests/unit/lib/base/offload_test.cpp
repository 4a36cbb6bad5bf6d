#include "skiff/lib/base/offload.hpp"

#include <catch2/catch_test_macros.hpp>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/loop_allowance.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/step_limit.hpp"

namespace skiff::offload_test {
namespace {

struct Offloading {
  explicit Offloading(std::size_t threads) : pool(threads) {}

  void spawn(std::string flow, std::function<Result<void>()> function) {
    group.spawn("offloading", record(std::move(flow), std::move(function)));
  }
  Task<void> record(std::string flow, std::function<Result<void>()> function) {
    Task<Result<void>> running = run_offloading(std::move(flow), std::move(function));
    try {
      const Result<void> result = co_await std::move(running);
      outcomes.emplace_back(result ? "ok" : name_of(result.error().code));
    } catch (const std::exception& e) {
      outcomes.emplace_back(dynamic_cast<const std::logic_error*>(&e) ? e.what() : "canceled");
    }
  }

  OffloadPool pool;
  asio::io_context io;
  TaskGroup group{io.get_executor()};
  std::vector<std::string> outcomes;
};

using Outcomes = std::vector<std::string>;

TEST_CASE("offload: the loop runs during a step, and the rest runs on the loop's thread") {
  Offloading test(1);
  std::atomic<bool> loop_ran = false;
  std::thread::id step, after;
  test.spawn("a", [&]() -> Result<void> {
    asio::post(test.io, [&] {
      loop_ran = true;
      loop_ran.notify_all();
    });
    SKIFF_CHECK(offload([&] {
      step = std::this_thread::get_id();
      loop_ran.wait(false);
    }));
    after = std::this_thread::get_id();
    return offload([]() -> Result<void> { return invalid("no"); });
  });
  test.io.run();
  CHECK(test.outcomes == Outcomes{"invalid"});
  CHECK(step != std::this_thread::get_id());
  CHECK(after == std::this_thread::get_id());
}

TEST_CASE("offload: exceptions and cancellation unwind the function") {
  Offloading test(1);
  const auto token = std::make_shared<int>();
  test.spawn("a", [&] {
    const auto copy = token;
    return offload([] { throw std::logic_error("thrown"); });
  });
  test.spawn("a", [&]() -> Result<void> {
    const auto copy = token;
    asio::post(test.io, [&] { test.group.cancel(); });
    for (;;) SKIFF_CHECK(offload([] {}));
  });
  test.spawn("a", [] { return Result<void>(); });  // is cancelled while it waits
  test.io.run();
  CHECK(test.outcomes == Outcomes{"thrown", "canceled", "canceled"});
  CHECK(token.use_count() == 1);
}

TEST_CASE("offload: flows take turns") {
  Offloading test(1);
  std::string order;
  for (const char flow : std::string("aaabbc")) {
    test.spawn(std::string(1, flow), [&order, flow] {
      order += flow;
      return offload([] {});
    });
  }
  test.io.run();
  CHECK(order == "abcaba");
}

TEST_CASE("offload: a step fails if it keeps more memory than its share") {
  constexpr std::size_t kBytes = 100U << 20U;
  CHECK(offload([] {
          StepLimit::charge(kBytes);
          StepLimit::refund(kBytes);
          StepLimit::charge(kBytes);
        }).has_value());
  const auto twice = [] { StepLimit::charge(2 * kBytes); };
  CHECK(offload(twice).error().code == Code::too_large);
  CHECK(offload(twice, StepOutput::response).has_value());
  CHECK_NOTHROW(twice());
}

TEST_CASE("offload: while memory is short, a large step fails with a retryable error") {
  const std::vector<char> used(24U << 20U, 1);
  MemoryMonitor monitor([&] { return used.size(); });
  CHECK(memory_pressure() >= Pressure::high);
  CHECK(offload([] { StepLimit::charge(1000); }).has_value());
  const auto large = [] { StepLimit::charge(1U << 20U); };
  CHECK(offload(large).error().code == Code::too_many_requests);
}

TEST_CASE("offload: steps that start on the loop move to the worker once they are expensive") {
  Offloading test(1);
  std::string places;
  const std::function<Result<void>()> function = [&]() -> Result<void> {
    const auto step = [&] {
      places += is_on_worker() ? 'w' : 'l';
      LoopAllowance::charge(LoopAllowance::kWork);
    };
    for (int i = 0; i < 3; ++i) SKIFF_CHECK(offload(step));
    return {};
  };
  const auto requests = [&]() -> Task<void> {
    using enum StepPlacement;
    for (const StepPlacement placement : {loop_first, loop_first, worker}) {
      const Result<void> result = co_await run_offloading("a", function, placement);
      places += result ? '.' : '!';
    }
  };
  test.group.spawn("requests", requests());
  test.io.run();
  CHECK(places == "llww.llww.www.");
}

TEST_CASE("offload: in a simulation, a step suspends its caller and runs on the loop's thread") {
  asio::io_context io;
  VirtualClock clock;
  const OffloadPool pool(1, [&] { return clock.sleep_for(1s); });
  TaskGroup group(io.get_executor());
  std::vector<std::thread::id> steps;
  const std::function<Result<void>()> function = [&]() -> Result<void> {
    const auto step = [&] { steps.push_back(std::this_thread::get_id()); };
    SKIFF_CHECK(offload(step));
    return offload(step);
  };
  const auto request = [&]() -> Task<void> {
    const Result<void> result = co_await run_offloading("a", function);
    CHECK(result.has_value());
  };
  group.spawn("request", request());
  clock.run_for(io, 1500ms);
  CHECK(steps.size() == 1);
  clock.run_for(io, 1s);
  CHECK(steps == std::vector(2, std::this_thread::get_id()));
  CHECK(!is_on_worker());
}

}  // namespace
}  // namespace skiff::offload_test
