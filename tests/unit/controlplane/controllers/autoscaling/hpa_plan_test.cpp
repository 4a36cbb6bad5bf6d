#include "autoscaling/hpa_plan.hpp"

#include <catch2/catch_test_macros.hpp>

#include "../documents.hpp"
#include "autoscaling/hpa_metrics.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/patch.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/lib/base/random.hpp"
#include "support/loop.hpp"

namespace hpa_plan_test {

using namespace skiff;
using namespace skiff::controllers;

namespace {

const WallTime kNow = parse_time("2026-01-01T12:00:00Z").value();

// Ready pods "a", "b", ... that request one CPU each; "P" makes one pending.
std::vector<PodPtr> pods(std::string_view kinds) {
  std::vector<PodPtr> out;
  char name = 'a';
  for (const char kind : kinds) {
    const std::string phase = kind == 'P' ? "Pending" : "Running";
    const std::string text =
        "{metadata: {name: " + std::string(1, name++) + "}, spec: {containers: [{name: c, " +
        "resources: {requests: {cpu: '1'}}}]}, status: {phase: " + phase +
        ", startTime: '2026-01-01T00:00:00Z', conditions: [{type: Ready, status: 'True', "
        "lastTransitionTime: '2026-01-01T00:00:00Z'}]}}";
    out.push_back(parse_object<corev1::Pod>(text));
  }
  return out;
}

Samples samples(std::initializer_list<std::int64_t> values) {
  Samples out;
  char name = 'a';
  for (const std::int64_t v : values) out[std::string(1, name++)] = {v, kNow, 15s};
  return out;
}

std::int64_t proposed(std::string_view kinds, std::initializer_list<std::int64_t> used,
                      std::int64_t target) {
  PodTarget goal;
  goal.resource = "cpu";
  goal.utilization = target;
  const auto there = pods(kinds);
  return replicas_for_pods(there, samples(used), static_cast<std::int64_t>(kinds.size()), goal, {},
                           kNow)
      .value()
      .replicas;
}

auto spec(std::string_view text) {
  Value hpa = Value::object({{"spec", api::parse_yaml(text).value()}});
  api::apply_defaults(*api::find_kind("autoscaling", "v2", "HorizontalPodAutoscaler"), hpa);
  return Document<autoscalingv2::HorizontalPodAutoscalerSpec>(hpa["spec"]);
}

}  // namespace

TEST_CASE("the HPA computes replicas from the load") {
  CHECK(proposed("RR", {500, 500}, 50) == 2);
  CHECK(proposed("RR", {540, 540}, 50) == 2);  // within the tolerance
  CHECK(proposed("RR", {1000, 1000}, 50) == 4);
  CHECK(proposed("RRRR", {100, 100, 100, 100}, 50) == 1);
  // Pods without metrics dampen the change in both directions.
  CHECK(proposed("RRR", {1000, 1000}, 50) == 4);
  CHECK(proposed("RRR", {100, 100}, 50) == 3);
  CHECK(proposed("RRP", {1000, 1000}, 50) == 4);
}

TEST_CASE("reasons why the HPA cannot compute a replica count") {
  PodTarget goal;
  goal.resource = "cpu";
  goal.utilization = 50;
  goal.container = "other";
  const auto there = pods("R");
  CHECK(replicas_for_pods({}, {}, 1, goal, {}, kNow).error().message ==
        "no pods returned by selector while calculating replica count");
  CHECK(replicas_for_pods(there, {}, 1, goal, {}, kNow).error().message ==
        "did not receive metrics for targeted pods (pods might be unready)");
  CHECK(replicas_for_pods(there, samples({1}), 1, goal, {}, kNow).error().message ==
        "container other not found in Pod a");
  goal.container = "c";
  CHECK(replicas_for_pods(there, {{"unknown", Sample()}}, 1, goal, {}, kNow).error().message ==
        "no metrics returned matched known pods");
}

TEST_CASE("which samples and requests the HPA uses") {
  const PodTarget cpu{.resource = "cpu", .utilization = 50};
  const auto with = [&](const std::string& patch) {
    const auto all = pods("R");
    Value pod = all[0]->json();
    api::merge_patch(pod, api::parse_yaml(patch).value());
    const std::vector<PodPtr> one{make_object<corev1::Pod>(pod)};
    const auto result = replicas_for_pods(one, samples({1000}), 1, cpu, {}, kNow);
    return result ? std::to_string(result->replicas) : result.error().message;
  };
  CHECK(with("status: {conditions: [{type: Ready, status: Unknown}]}") == "2");
  CHECK(with("spec: {resources: {requests: {memory: 1Gi}}, containers: [{name: c}]}") ==
        "missing pod-level request for cpu in Pod a");
  CHECK(with("spec: {containers: [{name: c, resources: {requests: {cpu: '0'}}}]}") ==
        "no metrics returned matched known pods");
  CHECK(replicas_for_pods(pods("R"), samples({1, 5}), 1, {.average = 1}, {}, kNow)->replicas == 3);
  CHECK(replicas_for_average(INT64_MAX, 1, 2, {}).average > 0);
}

TEST_CASE("the HPA handles metrics with one value for all pods") {
  CHECK(replicas_for_value(200, 100, 3, pods("RRR"), {})->replicas == 6);
  CHECK(replicas_for_value(105, 100, 3, pods("RRR"), {})->replicas == 3);
  CHECK(replicas_for_value(250, 100, 0, {}, {})->replicas == 3);
  CHECK_FALSE(replicas_for_value(250, 100, 3, {}, {}).has_value());
  CHECK(replicas_for_average(250, 100, 1, {}).replicas == 3);
  CHECK(replicas_for_average(210, 100, 2, {}).replicas == 2);
}

TEST_CASE("HPA scaling policies limit the rate of change") {
  ScaleHistory none;
  const auto plain = spec("{minReplicas: 2, maxReplicas: 100}");
  CHECK(limit_scaling(*plain, 2, 50, none, kNow).replicas == 4);
  CHECK(limit_scaling(*plain, 20, 50, none, kNow).replicas == 40);

  const auto ruled = spec("{minReplicas: 2, maxReplicas: 100, behavior: {}}");
  ScaleHistory history;
  // Four more or twice as many in 15 s, whichever is more.
  CHECK(limit_scaling(*ruled, 2, 50, history, kNow).replicas == 6);
  history.changes.push_back({kNow, 4});
  CHECK(limit_scaling(*ruled, 6, 50, history, kNow + 5s).replicas == 6);
  CHECK(limit_scaling(*ruled, 6, 50, history, kNow + 16s).replicas == 12);
  // Scales down only if no recommendation of the last five minutes was higher.
  CHECK(limit_scaling(*ruled, 12, 1, history, kNow + 1min).replicas == 12);
  CHECK(limit_scaling(*ruled, 12, 1, history, kNow + 10min).replicas == 2);

  ScaleHistory fresh;
  const auto slow = spec(
      "{minReplicas: 1, maxReplicas: 100, behavior: {scaleDown: {stabilizationWindowSeconds: 0,"
      " policies: [{type: Pods, value: 1, periodSeconds: 60}]}, scaleUp: {selectPolicy: "
      "Disabled}}}");
  const LimitedReplicas down = limit_scaling(*slow, 10, 2, fresh, kNow);
  CHECK(down.replicas == 9);
  CHECK(down.scaling_limited.reason == "ScaleDownLimit");
  CHECK(limit_scaling(*slow, 10, 20, fresh, kNow).replicas == 10);
}

TEST_CASE("only an HPA without behavior returns to its highest recent recommendation") {
  const auto plain = spec("{maxReplicas: 9}"), ruled = spec("{maxReplicas: 9, behavior: {}}");
  ScaleHistory history;
  history.recommendations.push_back({kNow, 4});
  const LimitedReplicas limited = limit_scaling(*plain, 1, 2, history, kNow + 1s);
  CHECK(limited.replicas == 4);
  CHECK(limited.able_to_scale.reason == "ScaleDownStabilized");
  CHECK(limit_scaling(*ruled, 1, 2, history, kNow + 2s).replicas == 2);
}

TEST_CASE("an HPA names its bound if that equals its rate limit") {
  const auto ruled = spec(
      "{minReplicas: 2, maxReplicas: 7, behavior: {scaleDown: {policies: [{type: Pods, value: 1, "
      "periodSeconds: 9}]}}}");
  ScaleHistory history;
  CHECK(limit_scaling(*ruled, 3, 1, history, kNow).scaling_limited.reason == "TooFewReplicas");
  CHECK(limit_scaling(*ruled, 3, 50, history, kNow).scaling_limited.reason == "TooManyReplicas");
}

// The result is within the bounds and never moves away from the desired count.
TEST_CASE("HPA limits never reverse the direction of scaling") {
  SeededRandom random(5);
  const auto below = [&](std::uint64_t n) { return static_cast<std::int64_t>(random.next() % n); };
  for (int run = 0; run < 200; ++run) {
    auto s = spec(run % 2 == 0 ? "{}" : "{behavior: {}}");
    s.edit().set_min_replicas(1 + below(5));
    s.edit().set_max_replicas(s->min_replicas() + below(30));
    ScaleHistory history;
    std::int64_t current = s->min_replicas();
    WallTime now = kNow;
    for (int step = 0; step < 40; ++step) {
      const std::int64_t desired = below(50);
      const std::int64_t next = limit_scaling(*s, current, desired, history, now).replicas;
      REQUIRE(next >= s->min_replicas());
      REQUIRE(next <= s->max_replicas());
      if (desired >= current) REQUIRE(next >= current);
      if (desired <= current && s->has_behavior()) REQUIRE(next <= current);
      history.changes.push_back({now, next - current});
      current = next;
      now += std::chrono::seconds(below(60));
    }
  }
}

TEST_CASE("an HPA does not scale by the CPU usage of a single second") {
  skiff::test::Loop loop;
  const TimePoint start = loop.clock.now() - 1s;
  const MetricsClient metrics(&loop.clock, [&](std::string, ApiQuery) -> Task<Result<api::Value>> {
    co_return api::parse_yaml(
        "{items: [{metadata: {name: a}, containers: [{usage: {cpu: 1m, memory: 1Ki}}], window: " +
        fmt::to_string((loop.clock.now() - start) / 1s) + "s}]}");
  });
  const auto check = [&](std::string resource, Duration window) -> Task<void> {
    const Result<Samples> samples = co_await metrics.of_resource("n", "", resource, "");
    CHECK(samples.value().at("a").window == window);
  };
  skiff::test::Tasks tasks(loop);
  tasks.group.spawn("memory", check("memory", 1s));
  tasks.group.spawn("cpu", check("cpu", 16s));
  loop.run(20s);
  CHECK(tasks.group.size() == 0);
}

}  // namespace hpa_plan_test
