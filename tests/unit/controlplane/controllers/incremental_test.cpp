// The controllers that work from changes must reach the same state as a scan of all pods, with work
// that does not depend on the number of pods.
#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>
#include <set>

#include "documents.hpp"
#include "manager.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/lib/base/log.hpp"

namespace incremental_test {

using namespace skiff;
using namespace skiff::controllers;
namespace resources = client::resources;

namespace {

const std::set<std::string> kIncremental{"replicaset", "disruption", "endpointslice", "endpoints"};
const client::Ref kPods = resources::kPods.in("a");
const client::Ref kSet = resources::kReplicaSets.at("a", "web");
const client::Ref kService = resources::kServices.at("a", "web");
const client::Ref kBudget = resources::kPodDisruptionBudgets.at("a", "web");
constexpr std::size_t kNodes = 20;

Value yaml(const std::string& text) { return api::parse_yaml(text).value(); }

// A ReplicaSet with a dual-stack Service and a PodDisruptionBudget.
class Workload {
 public:
  Workload(std::int64_t replicas, std::uint64_t seed) : random_(seed) {
    log::set_level(log::Level::off);
    api.check_admission = [this](std::string_view, const client::Ref& ref) -> std::optional<Error> {
      if (!by_controller_ || ref.resource == "events") return std::nullopt;
      ++writes;
      if (failing_ && pick(3) == 0) return Error{Code::unavailable, "injected"};
      return std::nullopt;
    };
    edit([&] {
      for (std::size_t i = 0; i < kNodes; ++i) add_node(i);
      create(kSet, "{apiVersion: apps/v1, kind: ReplicaSet, spec: {replicas: " +
                       std::to_string(replicas) +
                       ", selector: {matchLabels: {app: web}}, template: {metadata: {labels: "
                       "{app: web, tier: front}}, spec: {containers: [{name: c}]}}}}");
      create(kService,
             "{apiVersion: v1, kind: Service, spec: {selector: {app: web}, clusterIP: 10.43.0.9, "
             "ipFamilies: [IPv4, IPv6], ports: [{port: 80, targetPort: http}]}}");
      create(kBudget,
             "{apiVersion: policy/v1, kind: PodDisruptionBudget, spec: {maxUnavailable: 1, "
             "selector: {matchLabels: {tier: front}}}}");
    });
    loop.run(5s);
    edit([&] { run_kubelets(); });
    loop.run(5s);
  }

  // Runs writes that are not the controllers'.
  void edit(const std::function<void()>& writes) {
    by_controller_ = false;
    writes();
    by_controller_ = true;
  }

  void set_ready(const api::Object& pod, bool ready) {
    Value status = pod["status"];
    set_ready_condition(status, ready, loop.clock.wall());
    patch(kPods.at(pod.key()).sub("status"), Value::object({{"status", std::move(status)}}));
  }

  void random_changes() {
    failing_ = pick(4) == 0;
    for (std::size_t left = 1 + pick(12); left > 0; --left) {
      edit([&] { pick(4) != 0 ? change_pod() : change_other(); });
      if (pick(2) == 0) loop.run(std::chrono::milliseconds(pick(300)));
    }
    loop.run(1s);
    failing_ = false;
    if (pick(3) == 0) edit([&] { run_kubelets(); });
  }

  test::Loop loop;
  test::FakeClient api{loop.env};
  std::size_t writes = 0;  // by controllers, without Events

 private:
  std::size_t pick(std::size_t choices) { return random_.next() % choices; }
  std::string number(std::size_t choices) { return std::to_string(pick(choices)); }

  void create(const client::Ref& ref, const std::string& text) {
    Value object = yaml(text);
    object.member("metadata").set("name", ref.name);
    (void)api.create_now(ref.at(ref.ns, ""), std::move(object));
  }
  void patch(const client::Ref& ref, const Value& patch) { (void)api.patch_now(ref, patch); }
  void patch(const client::Ref& ref, const std::string& text) { patch(ref, yaml(text)); }
  void remove(const client::Ref& ref, std::int64_t grace) {
    client::DeleteOptions options;
    options.grace_period_seconds = grace;
    (void)api.remove_now(ref, options);
  }

  void add_node(std::size_t i) {
    create(resources::kNodes.at("", "n" + std::to_string(i)),
           "{metadata: {labels: {topology.kubernetes.io/zone: z" + number(3) + "}}}");
  }

  void run_kubelets() {
    for (const ObjectPtr& pod : api.all(kPods)) {
      const client::Ref at = kPods.at(pod->key());
      if (pod->deleting()) remove(at, 0);
      if (pod->deleting() || (*pod)["spec"].has("nodeName")) continue;
      patch(at, "{spec: {nodeName: n" + number(kNodes) +
                    ", containers: [{ports: [{name: http, containerPort: " +
                    (pick(20) == 0 ? "81" : "80") + "}]}]}}");
      const std::string v4 = fmt::format("10.0.{}.{}", addresses_ / 250, addresses_ % 250 + 1);
      patch(at.sub("status"),
            fmt::format("{{status: {{phase: Running, podIP: {0}, podIPs: [{{ip: {0}}}, "
                        "{{ip: 'fd00::{1}'}}]}}}}",
                        v4, ++addresses_));
      set_ready(*api.find(at), true);
    }
  }

  void change_pod() {
    const std::vector<ObjectPtr> pods = api.all(kPods);
    if (pods.empty()) return;
    const ObjectPtr pod = pods[pick(pods.size())];
    const client::Ref at = kPods.at(pod->key());
    switch (pick(10)) {
      case 0:
        return remove(at, 30);
      case 1:
        return remove(at, 0);
      case 2:
        return patch(at.sub("status"), std::string("{status: {phase: Failed}}"));
      case 3:
        return patch(at, fmt::format("metadata: {{labels: {{app: {}}}}}", pick(2) ? "web" : "x"));
      case 4:
        return patch(at,
                     fmt::format("metadata: {{labels: {{tier: {}}}}}", pick(2) ? "front" : "x"));
      case 5:
        return patch(at, std::string("metadata: {ownerReferences: null}"));
      case 6:
        remove(at, 0);
        return create(at, "{metadata: {labels: {app: web}}, spec: {}}");
      default:
        return set_ready(*pod, !api::is_ready(pod->root()));
    }
  }

  void change_other() {
    const std::vector<ObjectPtr> slices = api.all(resources::kEndpointSlices.in("a"));
    if (slices.empty()) return;  // an earlier change of this round removed the last
    const client::Ref slice = resources::kEndpointSlices.at(slices[pick(slices.size())]->key());
    const std::int64_t replicas = (*api.find(kSet))["spec"]["replicas"].as_int();
    switch (pick(12)) {
      case 0:
        return patch(kSet, fmt::format("spec: {{replicas: {}}}",
                                       std::max<std::int64_t>(0, replicas + 10 - pick(21))));
      case 1:
        return patch(kSet, "spec: {minReadySeconds: " + number(200) + "}");
      case 2:
        return patch(kService, fmt::format("spec: {{publishNotReadyAddresses: {}}}", pick(2) == 0));
      case 3:
        return patch(kBudget, fmt::format("spec: {{selector: {{matchExpressions: [{}]}}}}",
                                          pick(2) ? "{key: app, operator: In, values: [web, x]}"
                                                  : "{key: app, operator: NotIn, values: [x]}"));
      case 4:
        return patch(kBudget, fmt::format("spec: {{selector: {{matchLabels: {}}}}}",
                                          pick(2) ? "null" : "{tier: front}"));
      case 5:
        return remove(slice, 0);
      case 6:
        return patch(slice, Value::object({{"endpoints", (*slices.front())["endpoints"]}}));
      case 7:
        return remove(resources::kNodes.at("", "n" + number(kNodes)), 0);
      case 8:
        return add_node(pick(kNodes));
      case 9:
        return patch(resources::kNodes.at("", "n" + number(kNodes)),
                     "metadata: {labels: {topology.kubernetes.io/zone: z" + number(3) + "}}");
      case 10:
        return patch(resources::kEndpoints.at("a", "web"), std::string("subsets: null"));
      default:
        return api.break_watches({Code::expired, "injected"}, true);
    }
  }

  SeededRandom random_;
  std::size_t addresses_ = 0;
  bool by_controller_ = true;
  bool failing_ = false;
  test::Manager manager_{loop, api, kIncremental};
};

// Counts without the controllers' code.
void check_counts(Workload& w) {
  const ObjectPtr set = w.api.find(kSet), budget = w.api.find(kBudget);
  const Duration min_ready = std::chrono::seconds((*set)["spec"]["minReadySeconds"].as_int());
  const auto selector = api::LabelSelector::from((*budget)["spec"]["selector"]).value();
  std::map<std::string, std::int64_t> expected;
  std::int64_t healthy = 0;
  std::multiset<std::string> endpoints;
  for (const ObjectPtr& pod : w.api.all(kPods)) {
    const Value& root = pod->root();
    const bool ready = api::is_ready(root);
    if (selector.matches(pod->labels()) && ready && !pod->deleting()) ++healthy;
    const bool is_reachable =
        (*w.api.find(kService))["spec"]["publishNotReadyAddresses"].as_bool() ||
        w.api.find(resources::kNodes.at("", root["spec"]["nodeName"].as_string()));
    if (is_reachable && pod->labels()["app"].as_string() == "web" && !api::is_pod_terminal(root)) {
      for (const Value& ip : root["status"]["podIPs"].items()) {
        endpoints.insert(fmt::format("{} {} {}", pod->uid(), ip["ip"].as_string(), ready));
      }
    }
    if (!controlled_by(corev1::Pod(root), set->uid())) continue;
    expected["terminatingReplicas"] +=
        pod_terminating(corev1::Pod(root)) && pod->labels()["app"].as_string() == "web";
    if (!pod_active(corev1::Pod(root))) continue;
    expected["replicas"] += 1;
    expected["readyReplicas"] += ready;
    expected["availableReplicas"] +=
        pod_available(corev1::Pod(root), min_ready, w.loop.clock.wall());
    expected["fullyLabeledReplicas"] += pod->labels()["tier"].as_string() == "front";
  }
  for (const auto& [field, count] : expected) {
    INFO(field);
    REQUIRE((*set)["status"][field].as_int() == count);
  }
  REQUIRE(expected["replicas"] == (*set)["spec"]["replicas"].as_int());
  REQUIRE((*budget)["status"]["currentHealthy"].as_int() == healthy);
  std::multiset<std::string> published;
  for (const ObjectPtr& slice : w.api.all(resources::kEndpointSlices.in("a"))) {
    for (const Value& e : (*slice)["endpoints"].items()) {
      published.insert(fmt::format("{} {} {}", e["targetRef"]["uid"].as_string(),
                                   e["addresses"][std::size_t{0}].as_string(),
                                   e["conditions"]["serving"].as_bool()));
    }
  }
  REQUIRE((published == endpoints));
}

}  // namespace

TEST_CASE("after random changes, controllers that scan all pods find nothing to correct") {
  // An Endpoints object is truncated at 1,000 pods.
  const auto [replicas, rounds, seed] = GENERATE(table<int, int, int>(
      {{3, 150, 1}, {20, 150, 2}, {110, 80, 3}, {250, 50, 4}, {1005, 15, 5}, {1300, 10, 6}}));
  Workload w(replicas, static_cast<std::uint64_t>(seed));
  for (int round = 0; round < rounds; ++round) {
    INFO(replicas << " replicas, round " << round);
    w.random_changes();
    // Ends between two whole seconds, at which pods become available.
    w.loop.run(60s - w.loop.clock.wall().time_since_epoch() % 1s + 500ms);
    check_counts(w);
    const std::size_t before = w.writes;
    const test::Manager restarted(w.loop, w.api, kIncremental);
    w.loop.run();
    REQUIRE(w.writes == before);
  }
}

TEST_CASE("the work for a changed pod does not depend on the number of pods") {
  const int replicas = GENERATE(1200, 3600);
  Workload w(replicas, 1);
  const auto examined_after = [&w](const std::function<void()>& change) {
    std::map<std::string, double> examined;
    for (const std::string& name : kIncremental)
      examined[name] = -test::examined_objects(w.loop, name);
    w.edit(change);
    w.loop.run(5s);
    for (const std::string& name : kIncremental)
      examined[name] += test::examined_objects(w.loop, name);
    check_counts(w);
    return examined;
  };
  const std::vector<ObjectPtr> pods = w.api.all(kPods);

  auto examined = examined_after([&] { w.set_ready(*pods.back(), false); });
  CHECK(examined["replicaset"] == 1);
  CHECK(examined["disruption"] == 1);
  // In each IP family: the pod, its endpoint, and its slice, which is read and then written.
  CHECK(examined["endpointslice"] > 0);
  CHECK(examined["endpointslice"] <= 2 * (2 + 2 * 100));
  CHECK(examined["endpoints"] == 1);  // the pod is beyond the first 1,000

  examined = examined_after([&] { w.set_ready(*pods.front(), false); });
  CHECK(examined["endpoints"] == 1 + 1000);
  const ObjectPtr truncated = w.api.find(resources::kEndpoints.at("a", "web"));
  for (const Value& subset : (*truncated)["subsets"].items())
    CHECK_FALSE(subset.has("notReadyAddresses"));

  examined = examined_after([&] {
    const Value node = yaml("metadata: {name: new, labels: {topology.kubernetes.io/zone: z0}}");
    REQUIRE(w.api.create_now(resources::kNodes, node).has_value());
  });
  for (const auto& [controller, count] : examined) CHECK(count == 0);
}

}  // namespace incremental_test
