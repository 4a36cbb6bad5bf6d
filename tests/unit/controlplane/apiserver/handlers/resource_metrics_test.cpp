#include "handlers/resource_metrics.hpp"

#include <catch2/catch_test_macros.hpp>

namespace resource_metrics_test {

using namespace skiff;
using namespace skiff::apiserver;

TEST_CASE("usage is computed from two consecutive samples") {
  const WallTime start = parse_time("2026-01-01T00:00:00Z").value();
  struct Row {
    Duration window;
    std::int64_t before;
    std::int64_t after;
    std::string_view usage;  // "" for none
  };
  const Row rows[] = {
      {10s, 0, 2'500'000'000, R"({"cpu":"250000000n","memory":"2Ki"})"},
      {10s, 7, 7, R"({"cpu":"0","memory":"2Ki"})"},
      {0s, 0, 1, ""},   // no time has passed
      {10s, 9, 1, ""},  // it has restarted
  };
  for (const Row& row : rows) {
    const auto window = std::chrono::duration_cast<std::chrono::microseconds>(row.window);
    const UsageSample before{start, row.before, 0};
    const UsageSample after{start + window, row.after, 2048};
    const auto usage = usage_between(before, after);
    CHECK((usage ? api::to_json(*usage) : "") == row.usage);
  }
}

TEST_CASE("samples of concurrent requests do not shorten the window") {
  NodeSamples samples;
  const auto window_after = [&](int millis) -> std::int64_t {
    NodeSample sample;
    sample.node.at += std::chrono::milliseconds(millis);
    samples.add(std::move(sample));
    if (!samples.before || !samples.latest) return 0;
    return (samples.latest->node.at - samples.before->node.at) / 1ms;
  };
  CHECK(window_after(0) == 0);
  CHECK(window_after(2) == 0);
  CHECK(window_after(1000) == 1000);
  CHECK(window_after(16'000) == 15'000);
  CHECK(window_after(16'002) == 15'000);
  CHECK(window_after(18'000) == 15'000);
  CHECK(window_after(21'000) == 5000);
}

TEST_CASE("kubelet summaries are parsed") {
  const auto summary = api::parse_json(R"({"node":{"cpu":{"usageCoreNanoSeconds":5},
    "memory":{"workingSetBytes":6}},"pods":[{"podRef":{"name":"p","namespace":"n"},
    "containers":[{"name":"c","cpu":{"usageCoreNanoSeconds":7},"memory":{"workingSetBytes":8}}]},
    {"podRef":{"name":"q","namespace":"n"}}]})");
  const NodeSample sample = NodeSample::parse(*summary, WallTime());
  CHECK(sample.node.cpu_nanoseconds == 5);
  CHECK(sample.node.memory_bytes == 6);
  CHECK(sample.pods.size() == 2);
  CHECK(sample.pods.at("n/p").at("c").cpu_nanoseconds == 7);
  CHECK(sample.pods.at("n/p").at("c").memory_bytes == 8);
}

}  // namespace resource_metrics_test
