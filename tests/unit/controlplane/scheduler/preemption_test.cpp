#include "preemption.hpp"

#include <catch2/catch_test_macros.hpp>

#include "builders.hpp"
#include "skiff/lib/base/random.hpp"

namespace preemption_test {

using namespace skiff;
using namespace skiff::scheduler;
using builders::requesting;

namespace {

// A pod of some priority that asks for CPU.
PodInfoPtr pod(const std::string& name, int priority, const std::string& cpu,
               const std::string& node = "", const std::string& more = "") {
  const std::string spec = "{priority: " + std::to_string(priority) + more +
                           ", containers: [{name: c, resources: {requests: {cpu: '" + cpu +
                           "'}}}]}";
  return builders::pod(name, spec, "{app: " + name.substr(0, 1) + "}", node);
}

struct Cluster {
  Snapshot snapshot;
  Framework framework = Framework::make(Profile(), nullptr, {}).value();
  DisruptionBudgets budgets;

  // "n1: a b", or why not.
  std::string select_victims(const PodInfoPtr& p, std::uint64_t tie_breaker = 0) const {
    const ScheduleResult placement =
        SchedulingCycle(framework, *p, snapshot).schedule_pod(tie_breaker);
    if (placement.node != nullptr) return "fits on " + placement.node->name;
    SchedulingCycle cycle(framework, *p, snapshot);
    const Preemption room =
        scheduler::select_victims(cycle, placement.preemption_nodes, budgets, tie_breaker);
    if (room.node == nullptr) return room.message;
    std::string out = room.node->name + ":";
    for (const PodInfoPtr& victim : room.victims) out += " " + victim->key.name;
    return out;
  }
  void budget(const std::string& app, int allowed) {
    const std::string text = "{spec: {selector: {matchLabels: {app: " + app +
                             "}}}, status: {disruptionsAllowed: " + std::to_string(allowed) + "}}";
    budgets[{"a", app}] = DisruptionBudget::from(
        *builders::stored<api::policyv1::PodDisruptionBudget>(api::parse_yaml(text).value()));
  }
};

}  // namespace

TEST_CASE("preemption selects victims") {
  Cluster c;
  c.snapshot.set_node(*builders::node("n1"));
  c.snapshot.set_pod(pod("a1", 1, "500m", "n1"));
  c.snapshot.set_pod(pod("b1", 2, "500m", "n1"));
  c.snapshot.set_pod(pod("c1", 3, "500m", "n1"));
  c.snapshot.set_pod(pod("d1", 9, "500m", "n1"));

  SECTION("the least important, and no more than needed") {
    CHECK(c.select_victims(pod("p", 5, "500m")) == "n1: a1");
    CHECK(c.select_victims(pod("p", 5, "1")) == "n1: b1 a1");
    CHECK(c.select_victims(pod("p", 5, "1500m")) == "n1: c1 b1 a1");
    CHECK(c.select_victims(pod("p", 5, "1600m")) == "0/1 nodes are available: 1 Insufficient cpu.");
    CHECK(c.select_victims(pod("p", 5, "3")) ==
          "0/1 nodes are available: 1 Preemption is not helpful for scheduling.");
  }
  SECTION("nobody for the least important") {
    CHECK(c.select_victims(pod("p", 1, "500m")) ==
          "0/1 nodes are available: 1 No preemption victims found for incoming pod.");
  }
  SECTION("rather one whose budget allows it") {
    c.budget("a", 0);
    CHECK(c.select_victims(pod("p", 5, "500m")) == "n1: b1");
    c.budget("b", 0);
    c.budget("c", 0);
    CHECK(c.select_victims(pod("p", 5, "500m")) == "n1: a1");
  }
  SECTION("on the node where it costs least") {
    c.snapshot.set_node(*builders::node("n2"));
    c.snapshot.set_pod(pod("a2", 0, "2", "n2"));
    CHECK(c.select_victims(pod("p", 5, "500m")) == "n2: a2");
    c.budget("a", 0);
    CHECK(c.select_victims(pod("p", 5, "500m")) == "n1: b1");
  }
  SECTION("a terminating pod counts like any other") {
    c.snapshot.mark_victim("uid-a1");
    c.snapshot.mark_victim("uid-c1");
    CHECK(c.select_victims(pod("p", 5, "1")) == "n1: b1 a1");
    c.snapshot.set_node(*builders::node("n2"));
    c.snapshot.set_pod(pod("a2", 0, "2", "n2"));
    CHECK(c.select_victims(pod("p", 5, "500m")) == "n2: a2");
  }
}

TEST_CASE("a pod that has not started is preempted first, and no PDB covers one without labels") {
  Cluster c;
  for (const char* name : {"n1", "n2"}) c.snapshot.set_node(*builders::node(name));
  api::Value started = pod("a1", 0, "2", "n1")->object->json();
  started.member("status").set("startTime", "2026-01-01T00:00:00Z");
  c.snapshot.set_pod(std::make_shared<const PodInfo>(builders::stored<corev1::Pod>(started)));
  c.snapshot.set_pod(builders::pod("bare", requesting("{cpu: '2'}"), "{}", "n2"));
  c.budgets[{"a", "others"}].selector = api::LabelSelector::parse("!app").value();
  CHECK(c.select_victims(pod("p", 5, "1")) == "n2: bare");
}

TEST_CASE("capacity reserved for a nominated pod is not given to lower-priority pods") {
  Cluster c;
  c.snapshot.set_node(*builders::node("n1"));
  c.snapshot.add_nominated_pod(pod("high", 5, "1500m"), "n1");
  CHECK(c.select_victims(pod("p", 1, "1")) ==
        "0/1 nodes are available: 1 No preemption victims found for incoming pod.");
  CHECK(c.select_victims(pod("p", 1, "500m")) == "fits on n1");
  CHECK(c.select_victims(pod("p", 6, "1")) == "fits on n1");
  CHECK(c.select_victims(pod("high", 5, "2")) == "fits on n1");
  c.snapshot.delete_nominated_pod("uid-high");
  CHECK(c.select_victims(pod("p", 1, "1")) == "fits on n1");
}

TEST_CASE("preemption removes pods that violate anti-affinity") {
  Cluster c;
  c.snapshot.set_node(*builders::node("n1", "{zone: one}"));
  const std::string alone =
      ", affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: "
      "[{topologyKey: zone, labelSelector: {matchLabels: {app: p}}}]}}";
  c.snapshot.set_pod(pod("a1", 1, "100m", "n1", alone));
  c.snapshot.set_pod(pod("b1", 1, "100m", "n1"));
  CHECK(c.select_victims(pod("p", 5, "100m")) == "n1: a1");
  CHECK(c.select_victims(pod("p", 5, "100m")) == "n1: a1");  // nothing was left behind
}

// On random clusters: the pod fits without the victims, every victim is necessary and has a lower
// priority, and the search has no side effects.
TEST_CASE("the set of victims is sufficient and minimal") {
  SeededRandom random(11);
  const auto below = [&](std::uint64_t n) { return static_cast<int>(random.next() % n); };
  int made_room = 0;
  for (int run = 0; run < 300; ++run) {
    Cluster c;
    const int nodes = 1 + below(4);
    int name = 0;
    for (int n = 0; n < nodes; ++n) {
      const std::string node = "n" + std::to_string(n);
      c.snapshot.set_node(*builders::node(node, "{zone: z" + std::to_string(n % 2) + "}"));
      for (int room = 20; room > 0;) {
        const int cpu = std::min(room, 1 + below(8));
        room -= cpu;
        const std::string more =
            below(6) != 0 ? ""
                          : ", affinity: {podAntiAffinity: "
                            "{requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone, "
                            "labelSelector: {matchLabels: {app: p}}}]}}";
        c.snapshot.set_pod(
            pod(std::string(1, static_cast<char>('a' + below(3))) + std::to_string(name++),
                below(5), std::to_string(cpu) + "00m", node, more));
      }
    }
    c.budget("a", below(3));
    const PodInfoPtr p = pod("p", below(6), std::to_string(1 + below(20)) + "00m");
    const ScheduleResult before = SchedulingCycle(c.framework, *p, c.snapshot).schedule_pod(0);
    if (before.node != nullptr) continue;
    SchedulingCycle trials(c.framework, *p, c.snapshot);
    const Preemption room =
        select_victims(trials, before.preemption_nodes, c.budgets, random.next());
    CHECK(SchedulingCycle(c.framework, *p, c.snapshot).schedule_pod(0).message == before.message);
    if (room.node == nullptr) continue;
    ++made_room;
    REQUIRE_FALSE(room.victims.empty());
    const std::string node = room.node->name;
    for (const PodInfoPtr& victim : room.victims) {
      CHECK(victim->priority < p->priority);
      CHECK(victim->node_name == node);
      c.snapshot.remove_pod(victim->uid);
    }
    const auto fits = [&] {
      SchedulingCycle cycle(c.framework, *p, c.snapshot);
      return cycle.filter(*c.snapshot.find(node)).is_success();
    };
    CHECK(fits());
    for (const PodInfoPtr& victim : room.victims) {
      c.snapshot.set_pod(victim);
      CHECK_FALSE(fits());
      c.snapshot.remove_pod(victim->uid);
    }
  }
  CHECK(made_room > 50);
}

}  // namespace preemption_test
