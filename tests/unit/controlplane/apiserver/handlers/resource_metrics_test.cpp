#include "handlers/resource_metrics.hpp"

#include <catch2/catch_test_macros.hpp>

namespace resource_metrics_test {

using namespace skiff;
using namespace skiff::apiserver;

struct Kubelet {
  // Returns the container's rate and window after a response. All values are in seconds.
  std::string answer(int received, int measured, const char* cpu, int started = 1) {
    usage.add(fmt::format("# TYPE container_cpu_usage_seconds_total counter\n"
                          "container_cpu_usage_seconds_total{0} {1} {2}\n"
                          "container_memory_working_set_bytes{0} 2.048e+06 {2}\n"
                          "container_start_time_seconds{0} {3}\n"
                          "node_cpu_usage_seconds_total 7 {2}\n"
                          "node_memory_working_set_bytes 4096 {2}\n",
                          R"({container="c",namespace="n",pod="p"})", cpu,
                          1'767'225'600'123 + measured * 1000LL, started),
              TimePoint(received * 1s));
    const UsageHistory& history = usage.pods.at({"n", "p"}).at("c");
    if (!history.has_rate()) return "none";
    const api::Value now = history.usage();
    CHECK(now["memory"].as_string() == "2000Ki");
    return fmt::format("{} {}s", now["cpu"].as_string(), history.window() / 1s);
  }
  KubeletUsage usage;
};

TEST_CASE("usage rates follow the kubelet's times, however late it answers") {
  Kubelet kubelet;
  CHECK(kubelet.answer(0, 0, "1") == "none");
  CHECK(kubelet.answer(20, 16, "5") == "250000000n 16s");
  CHECK(kubelet.answer(26, 16, "5") == "250000000n 16s");
  CHECK(api::to_json(kubelet.usage.node.usage()) == R"({"cpu":"0","memory":"4Ki"})");
  kubelet.usage.add("resource_scrape_error 1\n", TimePoint(40s));
  CHECK(kubelet.usage.pods.empty());
  CHECK_FALSE(kubelet.usage.node.has_rate());
}

TEST_CASE("usage rates are kept for a limited number of a node's containers") {
  std::string text;
  for (int i = 0; i < 10'001; ++i)
    text += fmt::format("container_x{{container=\"c\",pod=\"{}\"}} 1\n", i);
  KubeletUsage usage;
  usage.add(text, TimePoint());
  CHECK(usage.pods.size() == 10'000);
}

TEST_CASE("usage rates cover 15 s, however often they are requested") {
  Kubelet kubelet;
  kubelet.answer(0, 0, "1");
  CHECK(kubelet.answer(1, 1, "1") == "0 1s");
  for (int second = 2; second < 60; ++second) {
    const std::string rate = kubelet.answer(second, second, "1");
    if (second > 15) CHECK(rate == "0 15s");
  }
}

TEST_CASE("usage rates do not span a restart, a clock step or a malformed sample") {
  const auto after = [](int measured, const char* cpu, int started) {
    Kubelet kubelet;
    kubelet.answer(0, 0, "2");
    return kubelet.answer(16, measured, cpu, started);
  };
  CHECK(after(16, "10", 1) == "500000000n 16s");
  CHECK(after(16, "10", 2) == "none");
  CHECK(after(-16, "10", 1) == "none");
  for (const char* cpu : {"1", "NaN", "1e300", "-3", "", "10 1e30"})
    CHECK(after(16, cpu, 1) == "none");
}

}  // namespace resource_metrics_test
