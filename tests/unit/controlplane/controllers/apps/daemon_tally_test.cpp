#include "apps/daemon_tally.hpp"

#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>
#include <ranges>

#include "../documents.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/lib/base/env.hpp"

namespace daemon_tally_test {

using namespace skiff;
using namespace skiff::controllers;

namespace {

// A DaemonSet with an available pod of revision "a" on each node, and its tally.
class Daemons {
 public:
  Daemons(std::size_t nodes, const std::string& spec)
      : size_(nodes),
        set_(parse_object<appsv1::DaemonSet>("{metadata: {uid: u}, spec: {" + spec +
                                             "}, status: {}}")),
        tally_(set_, {}, {}, {}) {
    for (std::size_t i = 0; i < nodes; ++i) {
      set_node(i, "");
      set_pod(i, i, "a", true);
    }
    now_ += 1h;
  }

  void set_pod(std::size_t number, std::size_t node, const char* revision, bool ready,
               const char* phase = "Running", bool deleting = false) {
    const std::string name = "p" + std::to_string(number);
    pods_[name] = parse_object<corev1::Pod>(fmt::format(
        "{{metadata: {{name: {}, {} labels: {{controller-revision-hash: {}}}, ownerReferences: "
        "[{{uid: u, controller: true}}]}}, spec: {{nodeName: n{}}}, status: {{phase: {}, "
        "conditions: [{{type: Ready, status: '{}', lastTransitionTime: '{}'}}]}}}}",
        name, deleting ? "deletionTimestamp: x," : "", revision, node, phase,
        ready ? "True" : "False", format_time(now_)));
    tally_.set(name, pods_[name]);
  }

  void change_at_random() {
    const std::size_t i = pick(size_);
    now_ += std::chrono::seconds(pick(10));
    switch (pick(12)) {
      case 0:
        pods_.erase("p" + std::to_string(i));
        return tally_.set("p" + std::to_string(i), nullptr);
      case 1:
        nodes_.erase("n" + std::to_string(i));
        return tally_.node_changed("n" + std::to_string(i));
      case 2:
        return set_node(i, pick(2) == 0 ? "NoSchedule" : "NoExecute");
      case 3:
        hash_ = pick(2) == 0 ? "a" : "b";
        return;
      case 4:
        now_ -= 1min;
        return;
      case 5:
        return set_pod(i, pick(size_), "b", true);
      case 6:
        return set_pod(i, i, "a", true, pick(2) == 0 ? "Failed" : "Running", pick(2) == 0);
      default:
        return set_pod(i, i, pick(2) == 0 ? "a" : "b", pick(4) != 0);
    }
  }

  // Repairs what `plan` would, so that rolling updates get their turn.
  void carry_out(const DaemonPlan& plan) {
    for (const PodPtr& pod : plan.removed | std::views::take(10)) {
      pods_.erase(pod->name());
      tally_.set(pod->name(), nullptr);
    }
    for (const std::string& node : plan.create_on | std::views::take(10)) {
      set_pod(size_ + created_++, std::stoul(node.substr(1)), hash_.c_str(), true);
    }
  }

  DaemonSetSnapshot complete_snapshot() const {
    DaemonSetSnapshot snapshot = empty_snapshot();
    for (const auto& [name, node] : nodes_) snapshot.nodes.push_back(node);
    for (const auto& [name, pod] : pods_) snapshot.pods.push_back(pod);
    return snapshot;
  }

  DaemonSetSnapshot tallied_snapshot() {
    DaemonSetSnapshot snapshot = empty_snapshot();
    const auto find_node = [this](const std::string& name) {
      ++lookups;
      return nodes_.contains(name) ? nodes_.at(name) : nullptr;
    };
    tally_.fill(snapshot, find_node, now_);
    return snapshot;
  }

  DaemonPlan plan(const DaemonSetSnapshot& snapshot) const {
    DaemonPlan plan = plan_daemon_set(snapshot, now_);
    plan.create_on.resize(std::min(plan.create_on.size(), kDaemonSetBurst));
    plan.removed.resize(std::min(plan.removed.size(), kDaemonSetBurst));
    return plan;
  }

  std::size_t lookups = 0;

 private:
  std::size_t pick(std::size_t choices) { return random_.next() % choices; }

  void set_node(std::size_t number, const std::string& effect) {
    const std::string name = "n" + std::to_string(number);
    const std::string taints = effect.empty() ? "" : "{key: k, effect: " + effect + "}";
    nodes_[name] = parse_object<corev1::Node>("{metadata: {name: " + name + "}, spec: {taints: [" +
                                              taints + "]}}");
    tally_.node_changed(name);
  }

  DaemonSetSnapshot empty_snapshot() const {
    DaemonSetSnapshot snapshot;
    snapshot.set = set_;
    snapshot.hash = hash_;
    snapshot.failure_delay = [](const std::string&) { return Duration{}; };
    return snapshot;
  }

  std::size_t size_;
  std::size_t created_ = 0;
  SeededRandom random_{1};
  WallTime now_{std::chrono::hours(24 * 365 * 50)};
  std::string hash_ = "a";
  Ptr<appsv1::DaemonSet> set_;
  std::map<std::string, Ptr<corev1::Node>> nodes_;
  std::map<std::string, PodPtr> pods_;
  DaemonTally tally_;
};

}  // namespace

TEST_CASE("a DaemonSet's plan from its tally equals the plan from all nodes and pods") {
  const std::size_t nodes = GENERATE(8U, 400U);
  const std::string spec =
      GENERATE("updateStrategy: {type: OnDelete}",
               "minReadySeconds: 30, updateStrategy: {rollingUpdate: {maxUnavailable: 3}}",
               "updateStrategy: {rollingUpdate: {maxUnavailable: 90%}}",
               "minReadySeconds: 5, updateStrategy: {rollingUpdate: {maxSurge: 10%}}",
               "updateStrategy: {rollingUpdate: {maxSurge: 100%}}");
  Daemons daemons(nodes, spec);
  for (int round = 0; round < 150; ++round) {
    INFO(nodes << " nodes, " << spec << ", round " << round);
    daemons.change_at_random();
    const DaemonPlan expected = daemons.plan(daemons.complete_snapshot());
    const DaemonPlan plan = daemons.plan(daemons.tallied_snapshot());
    REQUIRE(api::to_json(plan.status.json()) == api::to_json(expected.status.json()));
    REQUIRE(plan.create_on == expected.create_on);
    REQUIRE(plan.removed == expected.removed);
    REQUIRE(plan.finished == expected.finished);
    REQUIRE((plan.requeue_after == expected.requeue_after));
    daemons.carry_out(plan);
  }
}

TEST_CASE("a change of a DaemonSet's pod examines only its node") {
  Daemons daemons(1000, "");
  CHECK(daemons.tallied_snapshot().nodes.empty());
  daemons.lookups = 0;
  daemons.set_pod(7, 7, "a", false);
  const DaemonSetSnapshot snapshot = daemons.tallied_snapshot();
  CHECK(snapshot.nodes.size() == 1);
  CHECK(snapshot.pods.size() == 1);
  CHECK(daemons.lookups == 2);
  CHECK(daemons.plan(snapshot).status->number_ready() == 999);
}

}  // namespace daemon_tally_test
