// A tally is updated from events only, so it must hold no pod whose events do not reach it.
#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>

#include "objects.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/controlplane/controllers/controllers.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "support/fake_client.hpp"
#include "support/loop.hpp"

namespace pod_tally_test {

using namespace skiff;
using namespace skiff::controllers;
namespace resources = client::resources;

namespace {

const client::Ref kPods = resources::kPods.in("a");
const client::Ref kSet = resources::kReplicaSets.at("a", "web");
const client::Ref kDaemons = resources::kDaemonSets.at("a", "web");
const client::Ref kBudget = resources::kPodDisruptionBudgets.at("a", "web");
const std::string kWorkload =
    "selector: {matchLabels: {app: web}}, "
    "template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c}]}}";

// Runs one controller under a supervisor.
struct OneController {
  explicit OneController(std::string controller) : name(std::move(controller)) {
    log::set_level(log::Level::off);
  }

  void start() {
    Options options;
    for (const std::string_view other : Controllers::names()) {
      if (other != name) options.disabled.emplace(other);
    }
    controllers.emplace(
        supervisor.env(), [this](const std::string&) -> client::Client& { return api; }, informers,
        options);
    controllers->start(tasks.group);
    informers.start(tasks.group);
    settle();
  }
  void settle() { loop.run(5s); }

  ObjectPtr create(const client::Ref& ref, const std::string& text) {
    Value object = api::parse_yaml(text).value();
    object.member("metadata").set("name", ref.name);
    return api.create_now(ref.at(ref.ns, ""), std::move(object)).value();
  }
  ObjectPtr create_set(int replicas) {
    return create(kSet, fmt::format("{{apiVersion: apps/v1, kind: ReplicaSet, spec: "
                                    "{{replicas: {}, {}}}}}",
                                    replicas, kWorkload));
  }
  ObjectPtr create_pod(const client::Ref& ref, const std::string& owners = "",
                       const std::string& ip = "10.0.0.1") {
    create(ref, "{metadata: {labels: {app: web}, ownerReferences: [" + owners + "]}, spec: {}}");
    patch(ref.sub("status"), "{status: {phase: Running, podIP: " + ip +
                                 ", conditions: [{type: Ready, status: 'True'}]}}");
    return api.find(ref);
  }
  void patch(const client::Ref& ref, const std::string& text) {
    REQUIRE(api.patch_now(ref, api::parse_yaml(text).value()).has_value());
  }
  void remove(const client::Ref& ref) {
    client::DeleteOptions options;
    options.grace_period_seconds = 0;
    REQUIRE(api.remove_now(ref, options).has_value());
  }
  void quarantine(const std::string& resource, const api::Object& object) {
    supervisor.quarantine(
        {name + "-controller", "watch event", resource, object.ns(), object.name(), object.uid()});
  }
  double counter(const std::string& metric, const std::string& label) {
    return loop.metrics.counter(metric, "", {label}, {name}).value();
  }

  std::string name;
  test::Loop loop;
  Supervisor supervisor{loop.env};
  test::FakeClient api{loop.env};
  client::InformerFactory informers{supervisor.env(), api};
  std::optional<Controllers> controllers;
  test::Tasks tasks{loop};
};

std::string reference(const std::string& kind, const std::string& name, const std::string& uid) {
  return fmt::format("{{apiVersion: apps/v1, kind: {}, name: {}, uid: '{}', controller: true}}",
                     kind, name, uid);
}

}  // namespace

TEST_CASE(
    "a pod with the UID of a ReplicaSet, but another namespace or owner name, is no replica") {
  const auto [ns, owner] = GENERATE(table<std::string, std::string>({{"b", "web"}, {"a", "typo"}}));
  OneController c("replicaset");
  const client::Ref pod = resources::kPods.at(ns, "foreign");
  c.create_pod(pod, reference("ReplicaSet", owner, c.create_set(1)->uid()));
  c.start();
  c.remove(pod);
  c.patch(kSet, "spec: {replicas: 2}");
  c.settle();
  CHECK(c.api.all(kPods).size() == 2);
}

TEST_CASE("a pod is replaced when its owner reference gets another name") {
  OneController c("replicaset");
  const std::string uid = c.create_set(1)->uid();
  c.start();
  const client::Ref pod = kPods.at(c.api.all(kPods).at(0)->key());
  c.patch(pod, "metadata: {ownerReferences: [" + reference("ReplicaSet", "typo", uid) + "]}");
  c.settle();
  c.remove(pod);
  c.settle();
  CHECK(c.api.all(kPods).size() == 1);
}

TEST_CASE("a StatefulSet releases a pod that has no ordinal") {
  OneController c("statefulset");
  const ObjectPtr set =
      c.create(resources::kStatefulSets.at("a", "web"),
               "{apiVersion: apps/v1, kind: StatefulSet, spec: {" + kWorkload + "}}");
  c.create_pod(kPods.at("a", "other"), reference("StatefulSet", "web", set->uid()));
  c.start();
  CHECK(c.api.find(kPods.at("a", "other"))->metadata()["ownerReferences"].is_null());
}

TEST_CASE("a Deployment with the longest name gets a ReplicaSet with a valid one") {
  OneController c("deployment");
  c.create(resources::kDeployments.at("a", std::string(253, 'd')),
           "{apiVersion: apps/v1, kind: Deployment, spec: {" + kWorkload + "}}");
  c.start();
  CHECK(c.api.all(resources::kReplicaSets).at(0)->name().size() == 253);
}

TEST_CASE("adoption replaces an ordinary reference to the same owner") {
  OneController c("replicaset");
  c.create_pod(kPods.at("a", "p"), fmt::format("{{uid: '{}'}}", c.create_set(1)->uid()));
  c.start();
  CHECK(c.api.find(kPods.at("a", "p"))->metadata()["ownerReferences"].size() == 1);
}

TEST_CASE("a DaemonSet reuses an equal revision, and counts a collision with another") {
  OneController c("daemonset");
  const std::string set = "{apiVersion: apps/v1, kind: DaemonSet, spec: {" + kWorkload + "}}";
  c.create(kDaemons, set);
  c.start();
  c.remove(kDaemons);
  c.create(kDaemons, set);
  c.settle();
  const auto revisions = c.api.all(resources::kControllerRevisions);
  REQUIRE(revisions.size() == 1);
  c.patch(resources::kControllerRevisions.at(revisions[0]->key()), "data: {other: 1}");
  c.settle();
  CHECK((*c.api.find(kDaemons))["status"]["collisionCount"].as_int() == 1);
}

TEST_CASE("a ReplicaSet keeps nothing about the pods of a Job with the same name") {
  OneController c("replicaset");
  c.create_set(0);
  c.start();
  for (int i = 0; i < 10; ++i) {
    const client::Ref pod = kPods.at("a", "job-" + std::to_string(i));
    c.create_pod(pod, reference("Job", "web", "other"));
    c.remove(pod);
  }
  c.settle();
  c.patch(kSet, "metadata: {labels: {touched: 'yes'}}");
  c.settle();
  CHECK(c.counter("skiff_controller_examined_objects_total", "controller") == 0);
}

TEST_CASE("a terminating PodDisruptionBudget still counts its pods") {
  OneController c("disruption");
  c.create(kBudget, "{metadata: {finalizers: [a.test/b]}, spec: {minAvailable: 1, selector: {}}}");
  c.start();
  c.remove(kBudget);
  c.settle();
  c.create_pod(kPods.at("a", "p"));
  c.settle();
  CHECK((*c.api.find(kBudget))["status"]["currentHealthy"].as_int() == 1);
}

TEST_CASE("a quarantined pod no longer counts once it is deleted") {
  const std::string name = GENERATE("replicaset", "disruption", "endpoints", "endpointslice");
  INFO(name);
  OneController c(name);
  const std::string owner = reference("ReplicaSet", "web", c.create_set(2)->uid());
  c.create(kBudget, "spec: {minAvailable: 1, selector: {}}");
  c.create(
      resources::kServices.at("a", "web"),
      "{apiVersion: v1, kind: Service, spec: {selector: {app: web}, clusterIP: 10.43.0.9, "
      "publishNotReadyAddresses: true, ipFamilies: [IPv4], ports: [{port: 80, targetPort: 80}]}}");
  c.quarantine("v1/pods", *c.create_pod(kPods.at("a", "bad"), owner));
  c.create_pod(kPods.at("a", "good"), owner, "10.0.0.2");
  const auto ready = [&]() -> std::int64_t {
    if (name == "replicaset") return (*c.api.find(kSet))["status"]["readyReplicas"].as_int();
    if (name == "disruption") return (*c.api.find(kBudget))["status"]["currentHealthy"].as_int();
    if (name == "endpointslice") {
      return std::ssize((*c.api.all(resources::kEndpointSlices.in("a")).at(0))["endpoints"]);
    }
    const ObjectPtr endpoints = c.api.find(resources::kEndpoints.at("a", "web"));
    return std::ssize((*endpoints)["subsets"][std::size_t{0}]["addresses"]);
  };
  c.start();
  REQUIRE(ready() == 2);
  c.remove(kPods.at("a", "bad"));
  c.patch(kPods.at("a", "good"), "metadata: {labels: {touched: 'yes'}}");
  c.settle();
  CHECK(ready() == 1);
}

TEST_CASE("a DaemonSet that replaces a quarantined one creates one pod per node") {
  OneController c("daemonset");
  const std::string set = "{apiVersion: apps/v1, kind: DaemonSet, spec: {" + kWorkload + "}}";
  c.quarantine("apps/v1/daemonsets", *c.create(kDaemons, set));
  c.start();
  c.create(resources::kNodes.at("", "n"), "{}");
  c.settle();
  REQUIRE(c.api.all(kPods).size() == 1);
  c.remove(kDaemons);
  c.settle();
  c.remove(kPods.at(c.api.all(kPods).at(0)->key()));
  c.create(kDaemons, set);
  c.settle();
  CHECK(c.api.all(kPods).size() == 1);
}

TEST_CASE("Recreate waits for the old status, but not for a pod in another namespace") {
  OneController c("deployment");
  const client::Ref deployment = resources::kDeployments.at("a", "web");
  const client::Ref sets = resources::kReplicaSets.in("a");
  c.create(deployment,
           "{apiVersion: apps/v1, kind: Deployment, spec: {replicas: 1, "
           "strategy: {type: Recreate}, " +
               kWorkload + "}}");
  c.start();
  const ObjectPtr old = c.api.all(sets).at(0);
  c.create_pod(resources::kPods.at("b", "foreign"),
               reference("ReplicaSet", old->name(), old->uid()));
  c.patch(sets.at(old->key()).sub("status"), "status: {replicas: 1}");
  c.patch(deployment, "spec: {template: {metadata: {labels: {version: two}}}}");
  c.settle();
  CHECK(c.api.all(sets).size() == 1);
  c.patch(sets.at(old->key()).sub("status"), "status: {replicas: 0}");
  c.settle();
  CHECK(c.api.all(sets).size() == 2);
}

}  // namespace pod_tally_test
