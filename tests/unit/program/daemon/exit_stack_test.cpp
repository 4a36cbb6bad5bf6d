#include "skiff/program/daemon/exit_stack.hpp"

#include <catch2/catch_test_macros.hpp>
#include "skiff/lib/base/scope_exit.hpp"
#include "support/fixture.hpp"

namespace skiff::daemon::exit_stack_test {

TEST_CASE("an exit stack ends each entry before it begins with the earlier one") {
  test::Loop loop;
  Clock& clock = *loop.env.clock;
  std::vector<std::string> ended;
  ExitStack exits;
  const auto task = [&](Duration duration) -> Task<void> {
    const ScopeExit record([&] { ended.push_back(exits.waiting_for()); });
    co_await clock.sleep_for(duration);
  };
  exits.defer([&] { ended.emplace_back("first"); });
  auto& group = exits.make<TaskGroup>(loop.env.executor);
  exits.defer_join("group", group);
  group.spawn("cancelled", task(24h));
  exits.defer_task("awaited", [&] { return task(1h); });
  exits.defer([&] { ended.emplace_back("last"); });

  test::Tasks tasks(loop);
  tasks.group.spawn("unwind", exits.unwind());
  loop.run(59min);
  CHECK(ended == std::vector<std::string>{"last"});
  loop.run(2min);
  CHECK(ended == std::vector<std::string>{"last", "awaited", "group: cancelled", "first"});
}

}  // namespace skiff::daemon::exit_stack_test
