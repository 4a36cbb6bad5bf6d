#include <catch2/catch_test_macros.hpp>
#include <random>

#include "../documents.hpp"
#include "apps/daemon_set.hpp"
#include "apps/revisions.hpp"

namespace daemon_plan_test {

using namespace skiff;
using namespace skiff::controllers;

namespace {

const WallTime kNow{std::chrono::hours(24 * 365 * 50)};

struct World {
  std::int64_t surge = 0;
  std::int64_t unavailable = 1;
  bool on_delete = false;
  std::string hash = "h0";
  std::map<std::string, int> nodes;  // 0: not selected, 1: tainted, 2: fits
  std::map<std::string, Value> pods;
  int next = 0;

  DaemonSetSnapshot snapshot() const {
    DaemonSetSnapshot v;
    Value rolling = Value::object({{"maxSurge", surge}, {"maxUnavailable", unavailable}});
    Value strategy = Value::object({{"type", on_delete ? "OnDelete" : "RollingUpdate"}});
    if (!on_delete) strategy.set("rollingUpdate", std::move(rolling));
    Value set = *api::parse_yaml(
        "metadata: {name: d, namespace: n, uid: d}\n"
        "spec: {template: {spec: {nodeSelector: {fit: 'yes'}}}}");
    set.member("spec").set("updateStrategy", std::move(strategy));
    v.set = make_object<appsv1::DaemonSet>(std::move(set));
    for (const auto& [name, kind] : nodes) {
      v.nodes.push_back(parse_object<corev1::Node>(
          "metadata: {name: " + name + ", labels: {fit: " + (kind == 0 ? "'no'" : "'yes'") +
          "}}\nspec: {taints: [" + (kind == 1 ? "{key: k, effect: NoSchedule}" : "") + "]}"));
    }
    for (const auto& [name, pod] : pods) v.pods.push_back(make_object<corev1::Pod>(pod));
    v.hash = hash;
    v.failure_delay = [](const std::string&) { return Duration{}; };
    return v;
  }

  static bool deleting(const Value& pod) { return !pod["metadata"]["deletionTimestamp"].is_null(); }
  static void set_ready(Value& pod, bool ready) {
    pod.member("status").set("phase", "Running");
    set_ready_condition(pod.member("status"), ready, kNow - 1h);
  }
  std::int64_t available_on_fitting() const {
    std::set<std::string> up;
    for (const auto& [name, pod] : pods) {
      const auto node = nodes.find(target_node(corev1::Pod(pod)));
      if (!deleting(pod) && api::is_ready(pod) && node != nodes.end() && node->second == 2) {
        up.insert(node->first);
      }
    }
    return std::ssize(up);
  }

  void apply(const DaemonPlan& plan) {
    for (const std::string& node : plan.create_on) {
      REQUIRE(nodes.at(node) == 2);
      Value pod = daemon_pod(*snapshot().set, hash, node).release();
      const std::string name = "p" + std::to_string(next++);
      pod.member("metadata").set("name", name);
      pod.member("metadata")
          .set("creationTimestamp", format_time(kNow + std::chrono::seconds(next)));
      pod.member("status").set("phase", "Pending");
      pods.emplace(name, std::move(pod));
    }
    for (const PodPtr& pod : plan.removed) {
      Value& meta = pods.at(pod->name()).member("metadata");
      REQUIRE(meta["deletionTimestamp"].is_null());
      meta.set("deletionTimestamp", format_time(kNow));
    }
  }
  void reap() {
    std::erase_if(pods, [](const auto& p) { return deleting(p.second); });
  }
};

// A plan respects maxUnavailable, and does not lower availability during a surge.
void step(World& w) {
  const std::int64_t before = w.available_on_fitting();
  const auto desired = std::ranges::count_if(w.nodes, [](const auto& n) { return n.second == 2; });
  const DaemonPlan plan = plan_daemon_set(w.snapshot(), kNow);
  w.apply(plan);
  const std::int64_t lost = before - w.available_on_fitting();
  if (w.on_delete || w.surge > 0) {
    REQUIRE(lost == 0);
  } else if (lost > 0) {
    REQUIRE(desired - before + lost <= w.unavailable);
  }
}

}  // namespace

TEST_CASE("DaemonSet invariants hold in any state, and it converges") {
  std::mt19937 random(7);
  const auto below = [&](int n) { return static_cast<int>(random() % static_cast<unsigned>(n)); };
  for (int round = 0; round < 200; ++round) {
    INFO("round " << round);
    World w;
    w.on_delete = below(5) == 0;
    if (below(2) == 0) {
      w.surge = 1 + below(2);
      w.unavailable = 0;
    }
    for (int i = 0; i < 30; ++i) {
      const int what = below(10);
      if (what == 0) w.nodes["n" + std::to_string(below(5))] = below(3);
      if (what == 1) w.nodes.erase("n" + std::to_string(below(5)));
      if (what == 2) w.hash = "h" + std::to_string(below(3));
      if (what >= 3 && !w.pods.empty()) {
        Value& pod = std::next(w.pods.begin(), below(static_cast<int>(w.pods.size())))->second;
        const bool finished = api::is_pod_terminal(pod);
        if (what <= 6 && !finished) World::set_ready(pod, true);
        if (what == 7 && !finished) World::set_ready(pod, false);
        if (what == 8 && !api::is_ready(pod)) pod.member("status").set("phase", "Failed");
        if (what == 9) w.reap();
      }
      step(w);
    }
    for (int i = 0; i < 40; ++i) {
      step(w);
      w.reap();
      for (auto& [name, pod] : w.pods) {
        if (!api::is_pod_terminal(pod)) World::set_ready(pod, true);
      }
    }
    const DaemonPlan plan = plan_daemon_set(w.snapshot(), kNow);
    REQUIRE(plan.create_on.empty());
    REQUIRE(plan.removed.empty());
    std::map<std::string, int> on;
    for (const auto& [name, pod] : w.pods) {
      ++on[target_node(corev1::Pod(pod))];
      const bool fresh = pod["metadata"]["labels"][kRevisionLabel].as_string() == w.hash;
      if (!w.on_delete) REQUIRE(fresh);
    }
    for (const auto& [node, kind] : w.nodes) {
      if (kind == 2) REQUIRE(on[node] == 1);
      if (kind == 0) REQUIRE(on[node] == 0);
      if (kind == 1) REQUIRE(on[node] <= 1);
    }
  }
}

TEST_CASE("a DaemonSet's unready pod on a deleted node counts for maxUnavailable") {
  World w;
  w.nodes = {{"a", 2}, {"b", 2}};
  step(w);
  World::set_ready(w.pods.at("p0"), true);
  w.pods.at("p1").member("spec").set("nodeName", "b");
  w.nodes.erase("b");
  w.hash = "h1";
  const DaemonPlan plan = plan_daemon_set(w.snapshot(), kNow);
  REQUIRE(plan.removed.size() == 1);
  CHECK(plan.removed[0]->name() == "p1");
}

TEST_CASE("a DaemonSet's default tolerations replace those with a time limit") {
  const auto set = parse_object<appsv1::DaemonSet>(
      "spec: {template: {spec: {tolerations: [{key: node.kubernetes.io/unreachable, operator: "
      "Exists, effect: NoExecute, tolerationSeconds: 9}]}}}");
  const auto pod = daemon_pod(*set, "h", "n");
  CHECK(pod->spec().tolerations().size() == 6);
  CHECK_FALSE(pod->spec().tolerations()[0].has_toleration_seconds());
}

TEST_CASE("nodes fit by name, labels, affinity and taints") {
  struct Row {
    const char* spec;
    const char* node;
    NodeFit::Verdict verdict;
  };
  using enum NodeFit::Verdict;
  const char* plain = "metadata: {name: a, labels: {zone: z1}}";
  const Row rows[] = {
      {"{}", plain, run},
      {"{nodeName: b}", plain, no},
      {"{nodeSelector: {zone: z1}}", plain, run},
      {"{nodeSelector: {zone: z2}}", plain, no},
      {"{affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: "
       "{nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: NotIn, values: [z1]}]}, "
       "{matchFields: [{key: metadata.name, operator: In, values: [a]}]}]}}}}",
       plain, run},
      {"{affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: "
       "{nodeSelectorTerms: [{}]}}}}",
       plain, no},
      {"{}", "{metadata: {name: a}, spec: {taints: [{key: k, effect: NoSchedule}]}}", keep},
      {"{}", "{metadata: {name: a}, spec: {taints: [{key: k, effect: NoExecute}]}}", no},
      {"{}", "{metadata: {name: a}, spec: {taints: [{key: k, effect: PreferNoSchedule}]}}", run},
      {"{}",
       "{metadata: {name: a}, spec: {taints: [{key: node.kubernetes.io/unschedulable, effect: "
       "NoSchedule}]}}",
       run},
      {"{tolerations: [{operator: Exists}]}",
       "{metadata: {name: a}, spec: {taints: [{key: k, effect: NoExecute}]}}", run},
  };
  for (const Row& row : rows) {
    INFO(row.spec << " on " << row.node);
    const Document<corev1::PodSpec> spec(*api::parse_yaml(row.spec));
    const NodeFit fit(*spec);
    CHECK(fit(*parse_object<corev1::Node>(row.node)) == row.verdict);
  }
}

}  // namespace daemon_plan_test
