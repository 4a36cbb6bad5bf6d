#include "stats/stats.hpp"

#include <sys/stat.h>

#include "node/oom_watcher.hpp"
#include "unit/node/kubelet/pod/worker_fixture.hpp"

namespace stats_test {

using namespace skiff;
using namespace skiff::kubelet;

struct MeasuredRuntime final : builders::FakeRuntime {
  using FakeRuntime::FakeRuntime;
  std::vector<runtime::SandboxStatus> list_sandboxes() const override { return listed; }
  Task<std::vector<Result<runtime::Usage>>> sandbox_stats(std::vector<std::string> ids,
                                                          runtime::StatsDetail) override {
    ++pod_readings;
    std::vector<Result<runtime::Usage>> out(ids.size(), usage);
    for (std::size_t i = 0; i < ids.size(); ++i) {
      if (ids[i] == without_cgroup) out[i] = unavailable("no cgroup");
    }
    co_return out;
  }
  Task<Result<std::vector<runtime::ContainerUsage>>> container_stats(
      std::string, runtime::StatsDetail, runtime::LayerSizes layers) override {
    last_layers = layers;
    std::vector<runtime::ContainerUsage> out;
    const std::uint64_t bytes = layers == runtime::LayerSizes::measured ? layer_bytes : 0;
    for (const auto& sandbox : listed)
      out.push_back({container, sandbox.id, "a", usage, {bytes, 3}});
    co_return out;
  }

  std::vector<runtime::SandboxStatus> listed;
  runtime::Usage usage;
  std::string container = "c1";
  std::uint64_t layer_bytes = 0;
  runtime::LayerSizes last_layers{};
  std::string without_cgroup;
  int pod_readings = 0;
};

Task<void> summarize(StatsProvider* stats, Value* out) { *out = co_await stats->summary(false); }

TEST_CASE("the summary has system containers, stalls, logs and volumes") {
  builders::Node node("{containers: [{name: a, " + builders::kDemo + ", " + builders::kMountV +
                      "}], volumes: [{name: v, downwardAPI: {items: [{path: p, fieldRef: "
                      "{fieldPath: metadata.name}}]}}]}");
  node.start();
  REQUIRE(node.runtime.running() == 1);
  const std::string logs = node.options.log_dir + "/default_web_u1/a";
  std::filesystem::create_directories(logs);
  std::ofstream(logs + "/0.log") << std::string(10'000, 'x');
  MeasuredRuntime measured(node.loop.env);
  measured.listed.push_back(node.runtime.sandboxes.begin()->second);
  measured.usage.at = node.loop.clock.wall();
  measured.usage.cpu_nanoseconds = 70;
  measured.usage.io_stall = sys::parse_pressure_stall("some avg10=1.50 total=9\nfull total=4\n");
  StatsProvider stats(node.loop.env, node.options, measured, node.images, node.volumes,
                      [&] { return std::vector<PodPtr>(1, node.worker->pod()); });
  Value value;
  const auto read = [&] {
    node.tasks.group.spawn("summary", summarize(&stats, &value));
    node.loop.run(10s);
    return statsapi::Summary(value);
  };
  const auto pod = read().pods()[0];
  CHECK(pod.io().psi().some().avg10() == 1.5);
  CHECK(pod.io().psi().full().total() == 4);
  CHECK(pod.containers()[0].logs().used_bytes() > 0);
  CHECK(pod.volume()[0].used_bytes() > 0);
  CHECK(pod.containers()[0].logs().inodes_used() == 1);
  CHECK(pod.containers()[0].rootfs().inodes_used() == 3);
  CHECK(pod.volume()[0].inodes_used() == 4);  // the file, its directory, and a link to each
  CHECK(pod.ephemeral_storage().inodes_used() >= 4);
  CHECK(pod.has_process_stats());
  CHECK(read().node().has_network());
  CHECK(measured.last_layers == runtime::LayerSizes::measured);
  const auto without_disks = [&]() -> Task<void> { value = co_await stats.summary(true); };
  node.tasks.group.spawn("summary", without_disks());
  node.loop.run(10s);
  CHECK(measured.last_layers == runtime::LayerSizes::omitted);
  CHECK_FALSE(statsapi::Summary(value).pods()[0].containers()[0].has_rootfs());
  CHECK_FALSE(statsapi::Summary(value).pods()[0].has_process_stats());
  measured.listed.clear();
  const auto system = read().node().system_containers();
  CHECK(find_named(system, "kubelet").memory().rss_bytes() > 0);
  CHECK(find_named(system, "pods").cpu().usage_core_nano_seconds() == 70);
}

TEST_CASE("with many pods, the sizes of files are up to a minute old, and the usage is current") {
  builders::Node node("{containers: [{name: a, " + builders::kDemo + "}]}");
  node.start();
  MeasuredRuntime measured(node.loop.env);
  measured.listed.push_back(node.runtime.sandboxes.begin()->second);
  StatsProvider stats(node.loop.env, node.options, measured, node.images, node.volumes,
                      [&] { return std::vector<PodPtr>(100, node.worker->pod()); });
  Value value;
  const auto size_after_writing = [&](std::uint64_t bytes, Duration then) {
    measured.layer_bytes = measured.usage.memory_usage = bytes;
    node.tasks.group.spawn("summary", summarize(&stats, &value));
    node.loop.run(then);
    const auto container = statsapi::Summary(value).pods()[0].containers()[0];
    CHECK(std::cmp_equal(container.memory().usage_bytes(), bytes));
    return container.rootfs().used_bytes();
  };
  CHECK(size_after_writing(1, 20s) == 1);
  CHECK(size_after_writing(2, 20s) == 1);
  measured.container = "restarted";
  CHECK(size_after_writing(3, 21s) == 3);
  CHECK(size_after_writing(4, 1s) == 4);
}

TEST_CASE("a summary reads all ready pods at once, and an unreadable one affects no other") {
  builders::Node node("{containers: [{name: a, " + builders::kDemo + "}]}");
  node.start();
  node.options.shares_host = true;  // the node's usage then includes that of its pods
  MeasuredRuntime measured(node.loop.env);
  for (const char* id : {"a", "b", "c", "d"}) {
    auto& sandbox = measured.listed.emplace_back(node.runtime.sandboxes.begin()->second);
    sandbox.id = sandbox.config.name = id;
  }
  measured.listed[0].state = runtime::SandboxState::not_ready;
  measured.without_cgroup = "c";
  measured.usage.memory_usage = 5;
  StatsProvider stats(node.loop.env, node.options, measured, node.images, node.volumes,
                      [] { return std::vector<PodPtr>(); });
  Value value;
  node.tasks.group.spawn("summary", summarize(&stats, &value));
  node.loop.run(1s);
  std::map<std::string, std::int64_t> memory;
  for (const auto pod : statsapi::Summary(value).pods()) {
    memory[std::string(pod.pod_ref().name())] = pod.memory().usage_bytes();
    CHECK(pod.containers().size() == 1);
  }
  CHECK(memory == std::map<std::string, std::int64_t>{{"b", 5}, {"c", 0}, {"d", 5}});
  CHECK(measured.pod_readings == 1);
}

TEST_CASE("a scrape that another has overtaken counts no CPU time twice") {
  builders::Node node("{containers: [{name: a, " + builders::kDemo + "}]}");
  node.start();
  MeasuredRuntime measured(node.loop.env);
  measured.listed.push_back(node.runtime.sandboxes.begin()->second);
  StatsProvider stats(node.loop.env, node.options, measured, node.images, node.volumes,
                      [] { return std::vector<PodPtr>(); });
  Value value;
  for (const std::uint64_t nanoseconds : {70U, 50U, 80U}) {
    measured.usage.at = node.loop.clock.wall();
    measured.usage.cpu_nanoseconds = nanoseconds;
    node.tasks.group.spawn("summary", summarize(&stats, &value));
    node.loop.run(1s);
  }
  const auto system = statsapi::Summary(value).node().system_containers();
  CHECK(find_named(system, "pods").cpu().usage_core_nano_seconds() == 80);
}

TEST_CASE("the values of labels are escaped") {
  Exposition out;
  out.add({"m", "Help."}, {{"a", "\"x\\\ny\""}, {"b", ""}, {"c", "plain"}}, 1);
  CHECK(out.text() ==
        "# HELP m Help.\n# TYPE m gauge\n"
        R"(m{a="\"x\\\ny\"",b="",c="plain"} 1)"
        "\n");
}

TEST_CASE("only OOM kills for the whole machine are reported") {
  skiff::test::Loop loop;
  const builders::Directory directory;
  const std::string path = directory.path + "/kmsg";
  REQUIRE(::mkfifo(path.c_str(), 0600) == 0);
  std::fstream kernel(path);
  std::vector<std::string> reports;
  skiff::test::Tasks tasks(loop);
  tasks.group.spawn("watch", watch_system_ooms(loop.env, path, [&](std::string message) {
                      reports.push_back(std::move(message));
                    }));
  for (const char* record :
       {"eth0: link is up",
        "oom-kill:constraint=CONSTRAINT_MEMCG,oom_memcg=/a,task=,global_oom,,pid=6,uid=0",
        "oom-kill:constraint=CONSTRAINT_NONE,global_oom,task_memcg=/a,task=cc,pid=7,uid=0"}) {
    kernel << "6,812,5140900,-;" << record << std::endl;
    loop.run(1s);
  }
  CHECK(reports == std::vector<std::string>{"System OOM encountered, victim process: cc, pid: 7"});
}

}  // namespace stats_test
