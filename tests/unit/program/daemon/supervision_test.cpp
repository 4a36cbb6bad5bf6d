#include "skiff/program/daemon/supervision.hpp"

#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>

#include "skiff/lib/base/files.hpp"
#include "support/fake_client.hpp"
#include "support/fixture.hpp"
#include "support/loop.hpp"

namespace skiff::daemon::supervision_test {

struct Machine {
  // Runs a process that ends without a shutdown. Returns whether it has paused anything.
  bool run_process(Duration uptime, bool crashes) {
    Supervision supervision(loop.env, data_dir, "node");
    test::FakeClient client(loop.env);
    test::Tasks tasks(loop);
    supervision.begin_run();
    supervision.start(tasks.group, client, false);
    loop.run(uptime);
    if (crashes) REQUIRE(files::write_private(data_dir + "/crashes/latest.txt", "cause: test\n"));
    return supervision.is_api_only();
  }

  test::Directory directory;
  std::string data_dir{directory.path};
  test::Loop loop;
};

TEST_CASE("crash loop: it ends however long each process lasts, up to a day") {
  const Duration uptime = GENERATE(Duration(1s), 11min, 23h);
  Machine machine;
  for (int i = 0; i < 3; ++i) CHECK_FALSE(machine.run_process(uptime, true));
  CHECK(machine.run_process(1s, true));
}

TEST_CASE("crash loop: a process that outlasts its probation forgets the deaths") {
  Machine machine;
  for (const Duration uptime : {Duration(1h), Duration(1h), Duration(3h), Duration(1h)})
    CHECK_FALSE(machine.run_process(uptime, true));
  CHECK_FALSE(machine.run_process(1s, true));
}

TEST_CASE("crash loop: deaths without a report or a lack of memory pause nothing") {
  const Duration uptime = GENERATE(Duration(1s), 1h);
  Machine machine;
  for (int i = 0; i < 5; ++i) CHECK_FALSE(machine.run_process(uptime, false));
}

TEST_CASE("crash loop: the kernel's kills after a reboot are no evidence") {
  Machine machine;
  const std::string path = machine.data_dir + "/crashes/running.json";
  const bool rebooted = GENERATE(false, true);
  machine.run_process(1s, false);
  api::Value record = api::parse_json(files::read_or_empty(path)).value();
  record.set("oomKills", -1);
  record.set("peakBytes", std::int64_t{1} << 30U);  // a quarter of the limit
  if (rebooted) record.set("bootID", "another");
  REQUIRE(files::write_private(path, api::to_json(record)));
  const CrashLoop next(machine.data_dir, std::nullopt, machine.loop.clock.now());
  CHECK(next.state().strikes == (rebooted ? 0 : 1));
}

}  // namespace skiff::daemon::supervision_test
