#include "skiff/lib/base/offload_batch.hpp"

#include <catch2/catch_test_macros.hpp>
#include <numeric>
#include <thread>

#include "skiff/lib/base/offload.hpp"

namespace skiff::offload_batch_test {
namespace {

struct Batching {
  void spawn(std::size_t count, std::function<void(std::size_t)> function) {
    group.spawn("batched", record(run_batched(count, std::move(function))));
  }
  Task<void> record(Task<void> running) {
    try {
      co_await std::move(running);
      outcomes.insert("ok");
    } catch (const std::logic_error& e) {
      outcomes.insert(e.what());
    }
  }

  asio::io_context io;
  BatchPool pool{io.get_executor(), 2, 2};
  TaskGroup group{io.get_executor()};
  std::multiset<std::string> outcomes;
};

TEST_CASE(
    "batches: functions start in order and in limited number, and only steps leave the loop") {
  Batching test;
  const auto loop = std::this_thread::get_id();
  std::vector<std::size_t> started, expected(100);
  std::iota(expected.begin(), expected.end(), 0);
  std::size_t running = 0, peak = 0, steps = 0;
  test.spawn(expected.size(), [&](std::size_t index) {
    started.push_back(index);
    peak = std::max(peak, ++running);
    for (std::size_t i = 0; i <= index % 2; ++i) {
      std::thread::id step = loop;
      const Result<void> done = offload([&] { step = std::this_thread::get_id(); });
      if (done && step != loop && std::this_thread::get_id() == loop) ++steps;
    }
    --running;
  });
  test.io.run();
  CHECK(started == expected);
  CHECK(steps == 150);
  CHECK(peak == 2 * BatchPool::kBatchSize);
  CHECK(test.outcomes.count("ok") == 1);
}

TEST_CASE("batches: neither an exception nor a cancellation ends other functions") {
  Batching test;
  int completed = 0;
  const auto function = [&](std::size_t index) {
    test.group.cancel();
    const Result<void> done = offload([&] {
      if (index == 3) throw std::logic_error("thrown");
    });
    if (done && offload([] {})) ++completed;
  };
  test.spawn(5, function);
  test.spawn(3, function);
  test.io.run();
  CHECK(completed == 7);
  CHECK(test.outcomes == std::multiset<std::string>{"ok", "thrown"});
}

TEST_CASE("batches: a caller with many functions does not delay another") {
  Batching test;
  std::size_t started = 0, before_other = SIZE_MAX;
  test.spawn(1000, [&](std::size_t) { ++started, (void)offload([] {}); });
  test.spawn(1, [&](std::size_t) { before_other = started; });
  test.io.run();
  CHECK(before_other < 100);
}

TEST_CASE("batches: only a busy loop uses them") {
  CHECK(!should_batch(100));
  Batching test;
  CHECK(!should_batch(1));
  CHECK(should_batch(BatchPool::kBatchSize));
  CHECK(should_batch(1));
  test.io.run();
  CHECK(!should_batch(1));
}

}  // namespace
}  // namespace skiff::offload_batch_test
