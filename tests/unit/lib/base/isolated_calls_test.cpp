#include "skiff/lib/base/isolated_calls.hpp"

#include <catch2/catch_test_macros.hpp>
#include <future>

#include "support/loop.hpp"

namespace skiff::test::isolated_calls_test {
namespace {

// Real threads, with virtual time for the limits.
struct BlockedCalls {
  Loop loop;
  BlockingPool pool{1};
  std::optional<IsolatedCalls> calls;
  std::promise<void> unblock;
  std::shared_future<void> unblocked = unblock.get_future();
  std::shared_ptr<std::atomic<int>> started = std::make_shared<std::atomic<int>>(0);
  Tasks tasks{loop};

  BlockedCalls() {
    loop.env.blocking = &pool;
    calls.emplace(loop.env, 1min);
  }
  template <class T>
  static Task<void> store(Task<Result<T>> task, std::optional<Result<T>>* out) {
    *out = co_await std::move(task);
  }
  // Its result is its number among the calls that were started.
  void start(const std::string& key, std::optional<Result<int>>* out) {
    auto work = [gate = unblocked, count = started]() -> Result<int> {
      const int number = ++*count;
      gate.wait();
      return number;
    };
    tasks.group.spawn(key, store(calls->run(key, 10s, std::move(work)), out));
  }
  void run_until(const std::function<bool()>& done) {
    while (!done()) loop.run();
  }
};

}  // namespace

TEST_CASE("blocked isolated calls delay no other call") {
  BlockedCalls f;
  std::vector<std::optional<Result<int>>> blocked(20);
  for (std::size_t i = 0; i < blocked.size(); ++i) f.start(std::to_string(i), &blocked[i]);
  std::optional<Result<int>> free;
  auto answer = []() -> Result<int> { return 42; };
  f.tasks.group.spawn("free", BlockedCalls::store(f.calls->run("free", 10s, answer), &free));
  f.run_until([&] { return free.has_value(); });
  CHECK(free->value() == 42);
  f.loop.run(11s);
  for (const auto& result : blocked) CHECK(result.value().error().code == Code::timeout);
  f.calls.reset();  // the threads outlive their owner
  f.unblock.set_value();
}

TEST_CASE("a retry joins the isolated call in progress") {
  BlockedCalls f;
  std::optional<Result<int>> first, second;
  f.start("a", &first);
  f.loop.run(11s);
  REQUIRE(first.value().error().code == Code::timeout);
  std::optional<Result<void>> drained;
  f.tasks.group.spawn("drain", BlockedCalls::store(f.calls->drain("a", 10s), &drained));
  f.loop.run();
  CHECK(drained.value().error().code == Code::timeout);
  f.unblock.set_value();
  // Retries time out at once until the call has ended, and then get its result.
  do {
    f.start("a", &second);
    f.loop.run();
  } while (!second.value());
  CHECK(second->value() == 1);
  second.reset();
  f.start("a", &second);
  f.run_until([&] { return second.has_value(); });
  CHECK(second->value() == 2);
}

}  // namespace skiff::test::isolated_calls_test
