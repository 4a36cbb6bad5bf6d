// Compares cached per-template results with a full recomputation and with a reference
// implementation, while a random cluster changes.
#include "cycle.hpp"

#include <fmt/format.h>

#include <catch2/catch_test_macros.hpp>
#include <random>

#include "builders.hpp"
#include "preemption.hpp"

namespace skiff::scheduler::cycle_test {
namespace {

class RandomCluster {
 public:
  explicit RandomCluster(unsigned seed) : random_(seed) {
    for (std::size_t i = 0; i < kNodes; ++i) set_node();
    // Every second cluster has no affinity or spread terms, so that more results are cached.
    for (int i = 0; i < 4; ++i) templates_.push_back(some_template(seed % 2 == 0));
  }

  std::size_t below(std::size_t limit) { return random_() % limit; }

  // Returns a new pod, or the one that waits for its victims.
  PodInfoPtr pending() {
    if (waiting && below(3) == 0) return std::exchange(waiting, nullptr);
    api::Value pod = templates_[below(templates_.size())];
    pod.member("metadata").set("uid", std::to_string(pods_++));
    return std::make_shared<const PodInfo>(builders::stored<corev1::Pod>(std::move(pod)));
  }

  void change() {
    const std::size_t what = below(60);
    if (what == 0) set_node();
    if (what == 1) snapshot.remove_node(std::to_string(below(kNodes)));
    if (what == 2) snapshot.set_service({"a", "s"}, api::parse_yaml(some_labels()).value());
    if (what > 2 && what < 20) snapshot.unmark_victim(std::to_string(below(pods_ + 1)));
    if (what >= 20) snapshot.remove_pod(std::to_string(below(pods_ + 1)));
  }

  Snapshot snapshot;
  PodInfoPtr waiting;

 private:
  static constexpr std::size_t kNodes = 12;

  void set_node() {
    const std::string name = std::to_string(below(kNodes));
    const std::string zone = below(8) == 0 ? "" : fmt::format(", {}: z{}", kZone, below(3));
    const char* spec = below(8) == 0 ? "{taints: [{key: k, effect: NoSchedule}]}" : "{}";
    snapshot.set_node(*builders::node(name, "{host: h" + name + zone + "}", spec));
  }

  std::string some_labels() { return fmt::format("{{app: a{}}}", below(2)); }

  std::string some_term() {
    const std::string term = fmt::format("topologyKey: {}, labelSelector: {{matchLabels: {}}}",
                                         below(2) == 0 ? "host" : kZone, some_labels());
    const bool which = below(2) == 0;
    const std::string affinity =
        which ? "affinity: {podAffinity: " : "affinity: {podAntiAffinity: ";
    switch (below(4)) {
      case 0:
        return affinity + "{requiredDuringSchedulingIgnoredDuringExecution: [{" + term + "}]}},";
      case 1:
        return affinity + "{preferredDuringSchedulingIgnoredDuringExecution: [{weight: 5, " +
               "podAffinityTerm: {" + term + "}}]}},";
      case 2:
        return "topologySpreadConstraints: [{maxSkew: 1, " + term +
               ", whenUnsatisfiable: " + (which ? "DoNotSchedule}]," : "ScheduleAnyway}],");
      default:
        return which ? "tolerations: [{operator: Exists}]," : "";
    }
  }

  api::Value some_template(bool terms) {
    const std::string containers =
        builders::requesting(fmt::format("{{cpu: {}m}}", 300 + 300 * below(2)));
    const std::string spec = fmt::format("{{{} priority: {}, {}", terms ? some_term() : "",
                                         below(3), containers.substr(1));
    api::Value pod = builders::pod_value("p", spec, some_labels());
    if (below(2) == 0) {
      pod.member("metadata")
          .set("ownerReferences",
               api::parse_yaml("[{kind: ReplicaSet, uid: set, controller: true}]").value());
    }
    return pod;
  }

  static constexpr const char* kZone = "topology.kubernetes.io/zone";
  std::mt19937 random_;
  std::vector<api::Value> templates_;
  std::size_t pods_ = 0;
};

std::int64_t pods_near(const Snapshot& snapshot, const NodeInfo& node, const std::string& key,
                       const api::LabelSelector& selector) {
  std::int64_t found = 0;
  for (const NodeInfo* other : snapshot.nodes()) {
    if (!node.labels.has(key) || other->labels[key] != node.labels[key]) continue;
    for (const PodInfoPtr& pod : other->pods) found += selector.matches(pod->labels) ? 1 : 0;
  }
  return found;
}

void check_rules(const Snapshot& snapshot, const PodInfo& pod, const NodeInfo& node) {
  for (const AffinityTerm& term : pod.required_anti_affinity_terms) {
    REQUIRE(pods_near(snapshot, node, term.topology_key, term.selector) == 0);
  }
  for (const SpreadConstraint& c : pod.spread_constraints) {
    const std::int64_t here = pods_near(snapshot, node, c.topology_key, c.selector) +
                              (c.selector.matches(pod.labels) ? 1 : 0);
    for (const NodeInfo* other : snapshot.nodes()) {
      if (!c.hard || !other->labels.has(c.topology_key)) continue;
      REQUIRE(here - pods_near(snapshot, *other, c.topology_key, c.selector) <= c.max_skew);
    }
  }
}

}  // namespace

TEST_CASE("cached results for a pod template match a full scheduling cycle") {
  const Framework framework = Framework::make(Profile(), nullptr, {}).value();
  std::size_t placed = 0;
  std::size_t victims = 0;
  for (unsigned seed = 0; seed < 200; ++seed) {
    RandomCluster cluster(seed);
    Snapshot& snapshot = cluster.snapshot;
    CycleCache templates(framework, snapshot);
    for (std::uint64_t step = 0; step < 150; ++step) {
      CAPTURE(seed, step);
      cluster.change();
      const PodInfoPtr pod = cluster.pending();
      SchedulingCycle& cached = templates.cycle_for(pod);
      SchedulingCycle fresh(framework, *pod, snapshot);
      const FilterOutcome found = cached.find_nodes_that_fit(step);
      const FilterOutcome expected = fresh.find_nodes_that_fit(step);
      REQUIRE(found.feasible == expected.feasible);
      REQUIRE(found.preemption_nodes == expected.preemption_nodes);
      REQUIRE(found.reasons == expected.reasons);
      REQUIRE(cached.prioritize_nodes(found.feasible) == fresh.prioritize_nodes(found.feasible));
      for (NodeInfo* node : found.feasible) {
        REQUIRE(fresh.filter(*node).is_success());  // by the filters that were skipped too
        check_rules(snapshot, *pod, *node);
      }
      if (!found.feasible.empty()) {
        snapshot.assume_pod(pod, found.feasible[cluster.below(found.feasible.size())]->name);
        ++placed;
        continue;
      }
      const Preemption preemption = select_victims(cached, found.preemption_nodes, {}, step);
      const Preemption expected_preemption =
          select_victims(fresh, found.preemption_nodes, {}, step);
      REQUIRE(preemption.node == expected_preemption.node);
      REQUIRE(preemption.victims == expected_preemption.victims);
      if (preemption.node == nullptr) continue;
      for (const PodInfoPtr& victim : preemption.victims) snapshot.mark_victim(victim->uid);
      victims += preemption.victims.size();
      snapshot.add_nominated_pod(pod, preemption.node->name);
      cluster.waiting = pod;
    }
  }
  CHECK(placed > 5000);
  CHECK(victims > 500);
}

}  // namespace skiff::scheduler::cycle_test
