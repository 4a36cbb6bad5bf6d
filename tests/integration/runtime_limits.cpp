#include <ctime>

#include "runtime_fixture.hpp"

using namespace skiff;
using namespace skiff::runtime;
using namespace std::chrono_literals;
using test::RuntimeFixture;

TEST_CASE("memory beyond the limit is OOMKilled") {
  RuntimeFixture f;
  std::string pod = f.sandbox();
  // tail holds the whole endless line.
  auto c = f.command({"/bin/tail", "-n", "1", "/dev/zero"});
  c.resources.memory_limit_bytes = 32 << 20;
  std::string id = f.start(pod, c);
  auto status = f.wait_exit(id);
  CHECK(status.exit_code == 137);
  CHECK(status.reason == "OOMKilled");
  // A killed child counts too, though the container itself exits with 0.
  auto parent = f.shell("tail -n 1 /dev/zero; true");
  parent.resources.memory_limit_bytes = 32 << 20;
  id = f.start(pod, parent);
  CHECK(f.wait_exit(id).reason == "OOMKilled");
}

TEST_CASE("CPU usage is throttled at the quota") {
  RuntimeFixture f;
  std::string pod = f.sandbox();
  auto c = f.shell("while true; do :; done");
  c.resources.cpu_quota_us = 20'000;  // a fifth of a core
  c.resources.cpu_period_us = 100'000;
  c.resources.cpu_shares = 204;
  std::string id = f.start(pod, c);
  auto usage = [&] {
    auto all = f.must(f.runtime().container_stats(pod, skiff::runtime::StatsDetail::all,
                                                  skiff::runtime::LayerSizes::omitted));
    REQUIRE(all.size() == 1);
    CHECK(all[0].container_id == id);
    return all[0].usage;
  };
  auto before = usage();
  f.wait_for([&] { return usage().cpu_nanoseconds - before.cpu_nanoseconds > 400'000'000; },
             "twenty periods' quota");
  auto after = usage();
  double cores = static_cast<double>(after.cpu_nanoseconds - before.cpu_nanoseconds) /
                 static_cast<double>((after.at - before.at) / 1ns);
  CHECK(cores < 0.3);
  CHECK(after.memory_usage > 0);
  CHECK(after.memory_working_set <= after.memory_usage);
  CHECK(after.processes >= 1);
  const auto pods = f.run(
      f.runtime().sandbox_stats({"absent", pod}, skiff::runtime::StatsDetail::cpu_and_memory));
  REQUIRE(pods.size() == 2);
  CHECK(pods[0].has_error());
  CHECK(pods[1].value().cpu_nanoseconds >= after.cpu_nanoseconds);
}

TEST_CASE("processes beyond the limit are refused") {
  RuntimeFixture f;
  std::string pod = f.sandbox();
  auto c = f.shell("for i in 1 2 3 4 5 6 7 8 9 10; do sleep 100 & done; echo unreachable");
  c.resources.pids_limit = 5;
  std::string id = f.start(pod, c);
  f.wait_exit(id);
  CHECK(f.output(id).find("unreachable") == std::string::npos);
}

TEST_CASE("limits can be updated while the container runs, and persist") {
  RuntimeFixture f;
  std::string pod = f.sandbox();
  auto c = f.command({"/bin/sleep", "1000"});
  c.resources.memory_limit_bytes = 64 << 20;
  std::string id = f.start(pod, c);
  auto limit = [&] {
    return f
        .must(f.runtime().container_stats(pod, skiff::runtime::StatsDetail::all,
                                          skiff::runtime::LayerSizes::omitted))[0]
        .usage.memory_limit;
  };
  CHECK(limit() == 64U << 20U);
  for (std::int64_t bytes : {128 << 20, 48 << 20}) {
    auto resources = f.runtime().container_status(id)->config.resources;
    resources.memory_limit_bytes = bytes;
    f.must(f.runtime().update_container_resources(id, resources));
    CHECK(limit() == static_cast<std::uint64_t>(bytes));
  }
  f.restart();
  CHECK(f.runtime().container_status(id)->config.resources.memory_limit_bytes == 48 << 20);
}
