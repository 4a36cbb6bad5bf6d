#include <catch2/catch_test_macros.hpp>

#include "builders.hpp"
#include "cycle.hpp"
#include "plugins/plugins.hpp"
#include "skiff/lib/base/random.hpp"

namespace framework_test {

using namespace skiff;
using namespace skiff::scheduler;
using builders::node;
using builders::pod;
using builders::requesting;

namespace {

struct Cluster {
  Snapshot snapshot;
  Framework framework = Framework::make(Profile(), nullptr, {}).value();

  Cluster& with(const Ptr<corev1::Node>& n) {
    snapshot.set_node(*n);
    return *this;
  }
  Cluster& with(PodInfoPtr p) {
    snapshot.set_pod(std::move(p));
    return *this;
  }
  // Returns the chosen node, or the reason why the pod is unschedulable.
  std::string place(const PodInfoPtr& p, std::uint64_t tie_breaker = 0) const {
    const ScheduleResult placement =
        SchedulingCycle(framework, *p, snapshot).schedule_pod(tie_breaker);
    return placement.node != nullptr ? placement.node->name : placement.message;
  }
};

// Starts filtering at each node in turn: the result must not depend on that.
void check_goes_to(const Cluster& cluster, const PodInfoPtr& p, const std::string& where) {
  for (std::uint64_t tie_breaker = 0; tie_breaker < cluster.snapshot.nodes().size(); ++tie_breaker)
    CHECK(cluster.place(p, tie_breaker) == where);
}

}  // namespace

TEST_CASE("filter plugins accept or reject a node") {
  struct Row {
    const char* what;
    Ptr<corev1::Node> n;
    PodInfoPtr there;
    PodInfoPtr p;
    const char* outcome;
  };
  const char* affinity_message =
      "0/1 nodes are available: 1 node(s) didn't match Pod's node affinity/selector.";
  const Row rows[] = {
      {"room", node("n"), nullptr, pod("p", requesting("{cpu: '2'}")), "n"},
      {"no cpu", node("n"), pod("q", requesting("{cpu: '1'}"), "{}", "n"),
       pod("p", requesting("{cpu: 1001m}")), "0/1 nodes are available: 1 Insufficient cpu."},
      {"no cpu and no memory", node("n"), nullptr, pod("p", requesting("{cpu: '3', memory: 5Gi}")),
       "0/1 nodes are available: 1 Insufficient cpu, 1 Insufficient memory."},
      {"a pod that asks for nothing fits on a full node", node("n"),
       pod("q", requesting("{cpu: '2'}"), "{}", "n"), pod("p"), "n"},
      {"an unknown device", node("n"), nullptr, pod("p", requesting("{example.com/gpu: '1'}")),
       "0/1 nodes are available: 1 Insufficient example.com/gpu."},
      {"no ephemeral storage", node("n"), nullptr, pod("p", requesting("{ephemeral-storage: 1Gi}")),
       "0/1 nodes are available: 1 Insufficient ephemeral-storage."},
      {"too many pods", node("n", "{}", "{}", "{cpu: '2', pods: '1'}"), pod("q", "{}", "{}", "n"),
       pod("p"), "0/1 nodes are available: 1 Too many pods."},
      {"cordoned", node("n", "{}", "{unschedulable: true}"), nullptr, pod("p"),
       "0/1 nodes are available: 1 node(s) were unschedulable."},
      {"cordoned but tolerated", node("n", "{}", "{unschedulable: true}"), nullptr,
       pod("p", "{tolerations: [{key: node.kubernetes.io/unschedulable, operator: Exists}]}"), "n"},
      {"tainted", node("n", "{}", "{taints: [{key: k, value: v, effect: NoSchedule}]}"), nullptr,
       pod("p"), "0/1 nodes are available: 1 node(s) had untolerated taint(s)."},
      {"a taint of mere preference",
       node("n", "{}", "{taints: [{key: k, effect: PreferNoSchedule}]}"), nullptr, pod("p"), "n"},
      {"tolerated", node("n", "{}", "{taints: [{key: k, value: v, effect: NoExecute}]}"), nullptr,
       pod("p", "{tolerations: [{key: k, value: v}]}"), "n"},
      {"another selector", node("n"), nullptr, pod("p", "{nodeSelector: {a: b}}"),
       affinity_message},
      {"an undeclared feature", node("n"), nullptr,
       pod("p", "{containers: [{restartPolicyRules: [{action: RestartAllContainers}]}]}"),
       "0/1 nodes are available: 1 node(s) didn't match Pod's required features."},
      {"pinned to another node", node("n"), nullptr,
       pod("p",
           "{affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: "
           "{nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: "
           "[m]}]}]}}}}"),
       "0/1 nodes are available: 1 node(s) didn't satisfy plugin(s) [NodeAffinity]."},
      {"an empty spreading selector counts no pods", node("n", "{zone: one}"),
       pod("q", "{}", "{}", "n"),
       pod("p",
           "{topologySpreadConstraints: [{topologyKey: zone, minDomains: 2, labelSelector: {}}]}"),
       "n"},
      {"the port is taken", node("n"),
       pod("q", "{containers: [{ports: [{hostPort: 80}]}]}", "{}", "n"),
       pod("p", "{containers: [{ports: [{hostPort: 80, hostIP: 127.0.0.1}]}]}"),
       "0/1 nodes are available: 1 node(s) didn't have free ports for the requested pod ports."},
      {"the port of another protocol", node("n"),
       pod("q", "{containers: [{ports: [{hostPort: 80}]}]}", "{}", "n"),
       pod("p", "{containers: [{ports: [{hostPort: 80, protocol: UDP}]}]}"), "n"},
  };
  for (const Row& row : rows) {
    INFO(row.what);
    Cluster c;
    c.with(row.n);
    if (row.there) c.with(row.there);
    CHECK(c.place(row.p) == row.outcome);
  }
}

TEST_CASE("reasons are counted over the nodes") {
  Cluster c;
  const auto p = pod("p", requesting("{cpu: '3'}"));
  CHECK(c.place(p) == "no nodes available to schedule pods");
  c.with(node("a")).with(node("b", "{}", "{unschedulable: true}"));
  c.with(node("c", "{}", "{unschedulable: true}"));
  CHECK(c.place(p) == "0/3 nodes are available: 1 Insufficient cpu, 2 node(s) were unschedulable.");
}

TEST_CASE("scoring selects the best feasible node") {
  SECTION("the one with the most room") {
    Cluster c;
    c.with(node("a")).with(node("b")).with(
        pod("q", requesting("{cpu: '1', memory: 2Gi}"), "{}", "a"));
    check_goes_to(c, pod("p", requesting("{cpu: 100m, memory: 100Mi}")), "b");
  }
  SECTION("the one preferred by its labels") {
    Cluster c;
    c.with(node("a")).with(node("b", "{disk: ssd}"));
    check_goes_to(c,
                  pod("p",
                      "{affinity: {nodeAffinity: "
                      "{preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, "
                      "preference: {matchExpressions: [{key: disk, operator: In, "
                      "values: [ssd]}]}}]}}}"),
                  "b");
  }
  SECTION("the one with fewer taints of preference") {
    Cluster c;
    c.with(node("a", "{}", "{taints: [{key: k, effect: PreferNoSchedule}]}")).with(node("b"));
    check_goes_to(c, pod("p"), "b");
  }
  SECTION("the one that has the image") {
    Cluster c;
    auto with_image = builders::node_value("b");
    with_image.member("status").set(
        "images", api::parse_yaml("[{names: ['web:latest'], sizeBytes: 900000000}]").value());
    c.with(node("a")).with(builders::stored<corev1::Node>(std::move(with_image)));
    check_goes_to(c, pod("p", "{containers: [{image: web}]}"), "b");
  }
  SECTION("any of equals, by the tie breaker") {
    Cluster c;
    c.with(node("a")).with(node("b"));
    std::map<std::string, int> chosen;
    SeededRandom random(1);
    for (int i = 0; i < 100; ++i) ++chosen[c.place(pod("p"), random.next())];
    CHECK(chosen["a"] > 30);
    CHECK(chosen["b"] > 30);
  }
}

TEST_CASE("pod affinity and anti-affinity") {
  const std::string near =
      "{affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: "
      "[{topologyKey: zone, labelSelector: {matchLabels: {app: web}}}]}}}";
  const std::string far =
      "{affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: "
      "[{topologyKey: zone, labelSelector: {matchLabels: {app: web}}}]}}}";
  Cluster c;
  c.with(node("a", "{zone: one}")).with(node("b", "{zone: two}")).with(node("c"));

  SECTION("the first of a group may go where the label is") {
    for (std::uint64_t i = 0; i < 3; ++i) CHECK(c.place(pod("p", near, "{app: web}"), i) != "c");
    CHECK(c.place(pod("p", near, "{app: db}")) ==
          "0/3 nodes are available: 3 node(s) didn't match pod affinity rules.");
  }
  SECTION("near") {
    c.with(pod("q", "{}", "{app: web}", "b"));
    check_goes_to(c, pod("p", near), "b");
  }
  SECTION("every required term must mean the same pod") {
    c.with(pod("q", "{}", "{app: web}", "a")).with(pod("r", "{}", "{tier: x}", "a"));
    const std::string both =
        "{affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: "
        "[{topologyKey: zone, labelSelector: {matchLabels: {app: web}}},"
        "{topologyKey: zone, labelSelector: {matchLabels: {tier: x}}}]}}}";
    CHECK(c.place(pod("p", both)) ==
          "0/3 nodes are available: 3 node(s) didn't match pod affinity rules.");
    c.with(pod("s", "{}", "{app: web, tier: x}", "b"));
    check_goes_to(c, pod("p", both), "b");
  }
  SECTION("far, and from those that want to be alone") {
    c.with(pod("q", far, "{app: web}", "a"));
    for (std::uint64_t i = 0; i < 3; ++i) {
      CHECK(c.place(pod("p", far), i) != "a");
      CHECK(c.place(pod("p", "{}", "{app: web}"), i) != "a");
    }
    CHECK(c.place(pod("p", "{nodeSelector: {zone: one}}", "{app: web}")) ==
          "0/3 nodes are available: 1 node(s) didn't satisfy existing pods anti-affinity rules, "
          "2 node(s) didn't match Pod's node affinity/selector.");
    c.with(pod("r", "{}", "{app: web}", "b"));
    check_goes_to(c, pod("p", far), "c");
  }
  SECTION("preferred, and drawn by what those there require") {
    c.with(pod("q", "{}", "{app: web}", "b"));
    check_goes_to(c,
                  pod("p",
                      "{affinity: {podAffinity: "
                      "{preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, "
                      "podAffinityTerm: {topologyKey: zone, labelSelector: {matchLabels: "
                      "{app: web}}}}]}}}"),
                  "b");
  }
  SECTION("an ended pod counts no more") {
    auto ended = builders::pod_value("q", "{}", "{app: web}", "b");
    ended.member("status").set("phase", "Succeeded");
    c.with(std::make_shared<const PodInfo>(builders::stored<corev1::Pod>(std::move(ended))));
    CHECK(c.place(pod("p", near)) ==
          "0/3 nodes are available: 3 node(s) didn't match pod affinity rules.");
  }
}

TEST_CASE("topology spread constraints") {
  const std::string spread =
      "{topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: "
      "DoNotSchedule, labelSelector: {matchLabels: {app: web}}";
  Cluster c;
  c.with(node("a", "{zone: one}")).with(node("b", "{zone: two}"));
  c.with(pod("q", "{}", "{app: web}", "a"));
  SECTION("the emptier one") { check_goes_to(c, pod("p", spread + "}]}", "{app: web}"), "b"); }
  SECTION("none when the emptier one is full") {
    c.with(pod("full", requesting("{cpu: '2'}"), "{}", "b"));
    CHECK(c.place(pod("p", spread + "}], containers: [{resources: {requests: {cpu: '1'}}}]}",
                      "{app: web}")) ==
          "0/2 nodes are available: 1 Insufficient cpu, 1 node(s) didn't match pod topology spread "
          "constraints.");
  }
  SECTION("fewer domains than wanted count as empty ones") {
    c.with(pod("r", "{}", "{app: web}", "b"));
    CHECK(c.place(pod("p", spread + ", minDomains: 3}]}", "{app: web}")) ==
          "0/2 nodes are available: 2 node(s) didn't match pod topology spread constraints.");
  }
  SECTION("a node without the label") {
    c.with(node("c"));
    CHECK(c.place(pod("p", spread + "}], nodeSelector: {none: such}}", "{app: web}")) ==
          "0/3 nodes are available: 3 node(s) didn't match Pod's node affinity/selector.");
    c.snapshot.remove_node("a");
    c.snapshot.remove_node("b");
    CHECK(c.place(pod("p", spread + "}]}", "{app: web}")) ==
          "0/1 nodes are available: 1 node(s) didn't match pod topology spread constraints "
          "(missing required label).");
  }
  SECTION("domains are those of nodes that the pod may use") {
    c.with(pod("r", "{}", "{app: web}", "a"));
    check_goes_to(c, pod("p", spread + "}], nodeSelector: {zone: one}}", "{app: web}"), "a");
  }
  SECTION("softly") {
    std::string soft = spread;
    soft.replace(soft.find("DoNotSchedule"), 13, "ScheduleAnyway");
    check_goes_to(c, pod("p", soft + "}]}", "{app: web}"), "b");
    // Only feasible nodes weigh, and the penalties are rounded: ln 4 to 1, and 2 ln 4 to 3.
    c.with(node("c", "{zone: three}", "{unschedulable: true}"));
    c.with(pod("r", "{}", "{app: web}", "a")).with(pod("s", "{}", "{app: web}", "b"));
    const auto reports = c.framework.explain(*pod("p", soft + "}]}", "{app: web}"), c.snapshot);
    CHECK(std::ranges::any_of(reports[0].scores, [](const auto& score) {
      return score.first == "PodTopologySpread" && score.second == 2 * 33;
    }));
  }
}

TEST_CASE("score normalization") {
  std::vector<std::int64_t> scores = {0, 5, 10};
  default_normalize_score(scores, false);
  CHECK(scores == std::vector<std::int64_t>{0, 50, 100});
  scores = {0, 5, 10};
  default_normalize_score(scores, true);
  CHECK(scores == std::vector<std::int64_t>{100, 50, 0});
  scores = {0, 0};
  default_normalize_score(scores, true);
  CHECK(scores == std::vector<std::int64_t>{100, 100});

  plugins::InterPodAffinity affinity;
  const CycleState state(1);
  scores = {-10, 0, 10};
  affinity.normalize_score(state, *pod("p"), {}, scores);
  CHECK(scores == std::vector<std::int64_t>{0, 50, 100});
}

TEST_CASE("resource scores") {
  Cluster c;
  c.with(node("a"));
  const NodeInfo& a = *c.snapshot.find("a");
  const CycleState state(1);
  const plugins::NodeResourcesFit fit;
  const plugins::NodeResourcesBalancedAllocation balanced;
  CHECK(fit.score(state, *pod("p", requesting("{cpu: '1', memory: 2Gi}")), a) == 50);
  CHECK(fit.score(state, *pod("p", requesting("{cpu: '2', memory: 4Gi}")), a) == 0);
  // 75 is a pod that leaves the balance as it was; more is better.
  CHECK(balanced.score(state, *pod("p", requesting("{cpu: '1', memory: 2Gi}")), a) == 75);
  CHECK(balanced.score(state, *pod("p", requesting("{cpu: '2', memory: '0'}")), a) == 50);
  CHECK(balanced.score(state, *pod("p"), a) == 0);
  c.with(pod("there", requesting("{cpu: '1'}"), "{}", "a"));
  CHECK(balanced.score(state, *pod("p", requesting("{memory: 2Gi}")), a) == 87);
}

TEST_CASE("plugin arguments") {
  Cluster c;
  c.with(node("a", "{zone: one}"));
  const NodeInfo& a = *c.snapshot.find("a");
  CycleState state(1);
  plugins::NodeResourcesFitArgs args;
  args.strategy = plugins::ScoringStrategy::requested_to_capacity_ratio;
  args.shape = {{0, 0}, {100, 100}};
  args.ignored_resources = {"a.test/", "hugepages-2Mi"};
  const plugins::NodeResourcesFit fit(args);
  CHECK(fit.score(state, *pod("p", requesting("{}")), a) == 5);  // the defaults are 5% and 4%
  CHECK(fit.filter(state, *pod("p", requesting("{a.test/b: '1', hugepages-2Mi: 2Mi}")), a)
            .message() == "Insufficient hugepages-2Mi");

  c.with(pod("q",
             "{affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: "
             "[{topologyKey: zone, labelSelector: {}}]}}}",
             "{}", "a"));
  for (const bool ignores : {false, true}) {
    const plugins::InterPodAffinity affinity(plugins::InterPodAffinityArgs{1, ignores});
    affinity.pre_filter(state, *pod("p"), c.snapshot);
    CHECK(affinity.score(state, *pod("p"), a) == (ignores ? 0 : 1));
  }
}

TEST_CASE("percentageOfNodesToScore") {
  CHECK(num_feasible_nodes_to_find(3) == 3);
  CHECK(num_feasible_nodes_to_find(100) == 100);
  CHECK(num_feasible_nodes_to_find(1000) == 420);
  CHECK(num_feasible_nodes_to_find(5000) == 500);
  CHECK(num_feasible_nodes_to_find(10000) == 500);
}

TEST_CASE("assumed pods use resources until they are confirmed or forgotten") {
  Cluster c;
  c.with(node("a"));
  const auto p = pod("p", requesting("{cpu: '2'}"));
  const auto q = pod("q", requesting("{cpu: '1'}"));
  c.snapshot.assume_pod(p, "a");
  CHECK(c.place(q) == "0/1 nodes are available: 1 Insufficient cpu.");
  c.snapshot.set_pod(p);  // an older state of it, without its node
  CHECK(c.place(q) == "0/1 nodes are available: 1 Insufficient cpu.");
  c.snapshot.forget_pod("uid-p");
  CHECK(c.place(q) == "a");
  c.snapshot.assume_pod(p, "a");
  c.with(pod("p", requesting("{cpu: '2'}"), "{}", "a"));
  CHECK_FALSE(c.snapshot.is_assumed_pod("uid-p"));
  c.snapshot.forget_pod("uid-p");  // no effect, since the pod is confirmed
  CHECK(c.place(q) == "0/1 nodes are available: 1 Insufficient cpu.");
  c.snapshot.remove_pod("uid-p");
  CHECK(c.place(q) == "a");
}

TEST_CASE("a node that comes back still has its pods") {
  Cluster c;
  c.with(pod("early", requesting("{cpu: '2'}"), "{}", "a")).with(node("a"));
  const auto q = pod("q", requesting("{cpu: '1'}"));
  CHECK(c.place(q) == "0/1 nodes are available: 1 Insufficient cpu.");
  c.snapshot.remove_node("a");
  CHECK(c.place(q) == "no nodes available to schedule pods");
  c.with(node("a"));
  CHECK(c.place(q) == "0/1 nodes are available: 1 Insufficient cpu.");
}

}  // namespace framework_test
