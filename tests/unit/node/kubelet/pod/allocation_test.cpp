// The resources in a pod's status, and the allocation that a restarted kubelet finds.
#include "skiff/api/helpers/conditions.hpp"
#include "unit/node/kubelet/pod/worker_fixture.hpp"

namespace skiff::kubelet::allocation_test {
namespace {

using namespace builders;

// The container inherits a CPU limit, and would restart for any resize.
std::string inheriting() {
  return "{overhead: {cpu: 10m, memory: 1Mi}, "
         "resources: {requests: {cpu: 100m, memory: 16Mi}, limits: {cpu: 500m, memory: 64Mi}}, "
         "containers: [{name: a, " +
         kDemo +
         ", resources: {requests: {memory: 8Mi}, limits: {memory: 8Mi}}, resizePolicy: "
         "[{resourceName: cpu, restartPolicy: RestartContainer}]}]}";
}

std::string requesting(const std::string& cpu) {
  return "{containers: [{name: a, " + kDemo + ", resources: {requests: {cpu: " + cpu + "}}}]}";
}

std::string checkpoint_of(Node& node) {
  return node.volumes.pod_directory("u1") + "/container-statuses.json";
}

// The next kubelet sees the change together with the pod.
void patch_while_stopped(Node& node, const std::string& patch) {
  node.ended = true;
  REQUIRE(node.api.patch_now(kPod, yaml(patch)).has_value());
  node.loop.run(1s);
  node.ended = false;
  node.allocations.release("u1");
  node.restart_kubelet();
}

TEST_CASE("allocation: the status has inherited resources, and the pod's overhead") {
  Node node(inheriting());
  node.start();
  CHECK(node.container()["allocatedResources"] == yaml("{memory: 8Mi}"));
  CHECK(node.container()["resources"] ==
        yaml("{requests: {memory: 8Mi, cpu: 500m}, limits: {memory: 8Mi, cpu: 500m}}"));
  CHECK(node.status()["resources"] ==
        yaml("{requests: {cpu: 110m, memory: 17Mi}, limits: {cpu: 510m, memory: 65Mi}}"));

  Node other("{resources: {limits: {memory: 64Mi}}, containers: [{name: a, " + kDemo +
             ", resources: {limits: {cpu: '1'}}}, {name: b, " + kDemo + "}]}");
  other.start();
  CHECK(other.container(0)["resources"] == yaml("{limits: {cpu: '1', memory: 64Mi}}"));
  CHECK(other.container(1)["resources"].empty());
}

TEST_CASE("allocation: a restarted kubelet takes neither of them for a resize") {
  for (const bool has_checkpoint : {true, false}) {
    Node node(inheriting());
    node.start();
    if (!has_checkpoint) REQUIRE(fs::remove(checkpoint_of(node)));
    node.restart_kubelet();
    CHECK(node.events_of("ResizeStarted") == 0);
    CHECK(node.runtime.history == std::vector<std::string>{"run a"});
  }
}

TEST_CASE("allocation: a container that is not created has no resources, but keeps them") {
  Node node(requesting("100m"));
  node.allocatable["cpu"] = "1";
  node.runtime.create_failures = 1000;
  node.start();
  REQUIRE(node.waiting() == "CreateContainerError");
  CHECK_FALSE(node.container().has("resources"));
  CHECK_FALSE(node.container().has("allocatedResources"));
  node.runtime.sandboxes.clear();  // a reboot
  patch_while_stopped(node, "{spec: " + requesting("'2'") + "}");
  CHECK(api::has_true_condition(node.status(), "PodResizePending"));
  CHECK(node.allocations.used_by_others("u2", "cpu") == 100);
}

TEST_CASE("allocation: a pod-level resize that arrives during a restart can be deferred") {
  for (const bool of_0_1_0 : {false, true}) {
    Node node(inheriting());
    node.allocatable["cpu"] = "200m";
    node.start();
    node.ended = true;
    if (of_0_1_0) {
      REQUIRE(fs::remove(checkpoint_of(node)));
      const std::string spec = api::to_json(node.api.find(kPod)->root()["spec"]["resources"]);
      const Value patch = yaml("{status: {resources: " + spec + "}}");
      REQUIRE(node.api.patch_now(kPod.sub("status"), patch).has_value());
    }
    patch_while_stopped(node, "{spec: {resources: {requests: {cpu: 400m}}}}");
    CHECK(api::has_true_condition(node.status(), "PodResizePending"));
    CHECK(node.allocations.used_by_others("u2", "cpu") == 110);
    CHECK(node.status()["resources"]["requests"]["cpu"].as_string() == "110m");
  }
}

TEST_CASE("allocation: a resize is completed although the status never showed it") {
  Node node(requesting("100m"));
  node.start();
  std::ofstream(checkpoint_of(node))
      << R"({"allocation": {"containers": {"a": {"requests": {"cpu": "500m"}}}, "resizing": 2}})";
  patch_while_stopped(node, "{spec: " + requesting("500m") + "}");
  CHECK(node.runtime.newest("a")->config.resources.cpu_shares == 512);
  CHECK(node.events_of("ResizeStarted") == 0);
  CHECK(node.events_of("ResizeCompleted") == 1);
}

}  // namespace
}  // namespace skiff::kubelet::allocation_test
