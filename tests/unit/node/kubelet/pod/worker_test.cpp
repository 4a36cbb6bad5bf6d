// Tests the pod lifecycle in virtual time, with only the runtime and API server faked.
#include "unit/node/kubelet/pod/worker_fixture.hpp"

namespace worker_test {

using namespace skiff;
using namespace skiff::kubelet;
using builders::kDemo;
using builders::kPod;
using builders::Node;
using builders::yaml;
namespace fs = std::filesystem;

TEST_CASE("a pod starts and reports its status") {
  Node node("{containers: [{name: a, " + kDemo + "}, {name: b, " + kDemo + "}]}");
  node.start();
  CHECK(node.runtime.sandboxes.size() == 1);
  CHECK(node.runtime.history == std::vector<std::string>{"run a", "run b"});
  CHECK(node.status()["phase"].as_string() == "Running");
  CHECK(node.status()["podIP"].as_string() == "192.0.2.1");
  CHECK(node.container(1)["ready"].as_bool());
  const auto writes = node.api.writes;
  node.loop.run(1h);
  CHECK(node.api.writes <= writes + 12);  // its events, and nothing more
  CHECK(node.events_of("Started") > 0);
}

TEST_CASE("the number of status writes does not grow with the number of containers") {
  constexpr std::size_t kContainers = 60;
  std::string containers;
  for (std::size_t i = 0; i < kContainers; ++i)
    containers += fmt::format("{{name: c{}, {}}}, ", i, kDemo);
  Node node("{restartPolicy: Never, containers: [" + containers + "]}");
  node.start();
  node.loop.run(1s);
  REQUIRE(node.status()["phase"].as_string() == "Running");
  std::size_t writes = 0;
  node.api.check_admission = [&](std::string_view, const client::Ref& ref) {
    writes += ref.name == kPod.name ? 1 : 0;
    return std::optional<Error>();
  };
  for (std::size_t i = 0; i < kContainers; ++i) {
    node.runtime.exit(fmt::format("c{}", i), 0);
    node.worker->request_sync();
    node.loop.run(2ms);
  }
  node.loop.run(1s);
  CHECK(node.status()["phase"].as_string() == "Succeeded");
  CHECK(writes > 0);
  CHECK(writes < 10);
}

TEST_CASE("a pod with a DNS name stays reachable for peers that retry every second") {
  const std::string spec = "restartPolicy: Never, containers: [{name: a, " + kDemo + "}]}";
  const auto finish = [](Node& node) {
    node.start();
    node.exit("a", 0);
  };
  SECTION("with a subdomain") {
    Node node("{subdomain: peers, " + spec);
    finish(node);
    node.loop.run(1500ms);
    node.worker->request_sync();
    node.loop.run(10ms);
    CHECK(node.container()["ready"].as_bool());
    CHECK(std::ranges::any_of(node.runtime.sandboxes, [](const auto& entry) {
      return entry.second.state == runtime::SandboxState::ready;
    }));
    node.loop.run(600ms);
    CHECK(node.status()["phase"].as_string() == "Succeeded");
    CHECK(std::ranges::count(node.runtime.history, "run a") == 1);
  }
  SECTION("not without one, or if its deadline is near") {
    for (const char* start : {"{", "{subdomain: peers, activeDeadlineSeconds: 2, "}) {
      Node node(start + spec);
      finish(node);
      CHECK(node.status()["phase"].as_string() == "Succeeded");
    }
  }
}

TEST_CASE("init containers run first, and again in a new sandbox") {
  Node node("{containers: [{name: a, " + kDemo + "}], initContainers: [{name: i, " + kDemo +
            "}, {name: j, " + kDemo + "}]}");
  node.start();
  CHECK(node.runtime.history == std::vector<std::string>{"run i"});
  CHECK_FALSE(node.status()["initContainerStatuses"].items()[0]["ready"].as_bool());
  node.exit("i", 0);
  CHECK(node.status()["initContainerStatuses"].items()[0]["ready"].as_bool());
  node.exit("j", 0);
  CHECK(node.runtime.history == std::vector<std::string>{"run i", "run j", "run a"});
  node.runtime.sandboxes.begin()->second.state = runtime::SandboxState::not_ready;
  node.exit("a", 137);
  CHECK(node.runtime.history.back() == "run i");
  CHECK(node.status()["phase"].as_string() == "Pending");
  node.exit("i", 0);
  node.exit("j", 0);
  node.loop.run(1min);
  CHECK(node.runtime.history.back() == "run a");
  CHECK(node.container()["restartCount"].as_int() == 1);
  CHECK(node.container()["lastState"]["terminated"]["exitCode"].as_int() == 137);
}

TEST_CASE("a container that keeps failing is restarted at once, then after 10 s, 20 s, 40 s") {
  Node node("{restartPolicy: Always, containers: [{name: a, " + kDemo + "}]}");
  node.start();
  node.exit("a", 1);
  CHECK(node.runtime.history.size() == 2);
  std::size_t runs = 2;
  for (const auto wait : {10s, 20s, 40s}) {
    node.exit("a", 1);
    CHECK(node.runtime.history.size() == runs);
    CHECK(node.waiting() == "CrashLoopBackOff");
    CHECK(node.container()["lastState"]["terminated"]["exitCode"].as_int() == 1);
    node.loop.run(wait - 100ms);
    CHECK(node.runtime.history.size() == runs);
    node.loop.run(200ms);
    CHECK(node.runtime.history.size() == ++runs);
    CHECK(node.container()["state"].has("running"));
  }
  CHECK(node.container()["restartCount"].as_int() == 4);
  CHECK(node.runtime.containers.size() == 2);  // older ones are removed

  // A run of ten minutes resets the back-off.
  node.loop.run(11min);
  node.exit("a", 1);
  CHECK(node.runtime.history.size() == runs + 1);
}

TEST_CASE("a sync does not hasten the retry of a container that the runtime has refused") {
  Node node("{containers: [{name: a, " + kDemo + "}]}");
  node.runtime.create_failures = 1;
  node.start();
  node.worker->request_sync();
  node.loop.run(1s);
  CHECK(node.waiting() == "CreateContainerError");
  node.loop.run(10s);
  CHECK(node.runtime.running() == 1);
}

TEST_CASE("a pod whose containers are not restarted ends, and is not run again") {
  Node node("{restartPolicy: Never, containers: [{name: a, " + kDemo + "}]}");
  node.start();
  node.exit("a", 3);
  node.loop.run(1min);
  CHECK(node.status()["phase"].as_string() == "Failed");
  CHECK(node.container()["state"]["terminated"]["exitCode"].as_int() == 3);
  CHECK(node.runtime.history == std::vector<std::string>{"run a"});
  CHECK(node.runtime.sandboxes.empty());
}

TEST_CASE("a terminal pod is not restarted by a new kubelet") {
  Node node("{restartPolicy: Always, containers: [{name: a, " + kDemo + "}]}",
            "{phase: Failed, reason: DeadlineExceeded}");
  node.start();
  node.loop.run(1min);
  CHECK(node.runtime.history.empty());
  CHECK(node.status()["reason"].as_string() == "DeadlineExceeded");
}

TEST_CASE("a pod is stopped at activeDeadlineSeconds") {
  Node node("{activeDeadlineSeconds: 60, containers: [{name: a, " + kDemo + "}]}");
  node.start();
  node.loop.run(59s);
  CHECK(node.runtime.running() == 1);
  node.loop.run(5s);
  CHECK(node.runtime.running() == 0);
  CHECK(node.status()["phase"].as_string() == "Failed");
  CHECK(node.status()["reason"].as_string() == "DeadlineExceeded");
}

TEST_CASE("a liveness probe that fails gets the container restarted") {
  Node node(
      "{containers: [{name: a, " + kDemo +
      ", livenessProbe: {exec: {command: [check]}, periodSeconds: 5, failureThreshold: 2}}]}");
  node.start();
  node.loop.run(1min);
  CHECK(node.runtime.running() == 1);
  node.runtime.exec_exit_code = 1;
  node.loop.run(4s);
  const auto stops = [&] {
    return std::count(node.runtime.history.begin(), node.runtime.history.end(), "stop a");
  };
  CHECK(stops() == 0);
  node.loop.run(7s);
  node.runtime.exec_exit_code = 0;
  node.loop.run(1s);
  CHECK(stops() == 1);
  CHECK(node.container()["restartCount"].as_int() == 1);
  CHECK(node.runtime.running() == 1);
  CHECK(node.events_of("Unhealthy") > 0);
  CHECK(node.events_of("Killing") > 0);
}

TEST_CASE("an exec probe expands the literal values of variables") {
  Node node("{containers: [{name: a, " + kDemo + R"(,
      env: [{name: A, value: x}, {name: B, valueFrom: {fieldRef: {fieldPath: metadata.name}}}],
      livenessProbe: {exec: {command: ['$(A)-$(B)-$(C)-$$(A)']}}}]})");
  node.start();
  node.loop.run(1min);
  const auto& history = node.runtime.history;
  CHECK(std::count(history.begin(), history.end(), "exec a x--$(C)-$(A)") > 0);
}

TEST_CASE("a probe's grace period applies only if that probe failed") {
  const auto probe = [](const char* name, int grace) {
    return fmt::format(", {}: {{exec: {{command: [check]}}, failureThreshold: 1{}}}", name,
                       grace > 0 ? fmt::format(", terminationGracePeriodSeconds: {}", grace) : "");
  };
  const struct {
    std::string_view cause;
    int startup_grace, liveness_grace;  // 0: not set
    int expected;
  } rows[] = {
      {"startup", 5, 60, 5},  {"startup", 0, 60, 30}, {"liveness", 5, 60, 60},
      {"liveness", 5, 0, 30}, {"image", 5, 60, 30},   {"resize", 5, 60, 30},
  };
  for (const auto& row : rows) {
    CAPTURE(row.cause, row.startup_grace, row.liveness_grace);
    Node node("{containers: [{name: a, " + kDemo + probe("startupProbe", row.startup_grace) +
              probe("livenessProbe", row.liveness_grace) +
              ", resizePolicy: [{resourceName: cpu, restartPolicy: RestartContainer}]}]}");
    if (row.cause == "startup") node.runtime.exec_exit_code = 1;
    node.start();
    node.loop.run(11s);
    if (row.cause == "liveness") node.runtime.exec_exit_code = 1;
    Value pod = node.api.find(kPod)->root();
    Value& container = pod.member("spec").member("containers").mutable_items()[0];
    if (row.cause == "image") container.set("image", "docker.io/demo:1");
    if (row.cause == "resize") container.set("resources", yaml("{requests: {cpu: 20m}}"));
    REQUIRE(node.api.update_now(kPod, pod).has_value());
    node.loop.run(30s);
    REQUIRE_FALSE(node.runtime.grace_periods.empty());
    CHECK(node.runtime.grace_periods.front() / 1s == row.expected);
  }
}

TEST_CASE("a startup probe first runs after one period") {
  Node node("{containers: [{name: a, " + kDemo + ", startupProbe: {exec: {command: [check]}}}]}");
  node.start();
  node.loop.run(9s);
  CHECK(node.runtime.history == std::vector<std::string>{"run a"});
  node.loop.run(2s);
  CHECK(node.container()["started"].as_bool());
}

TEST_CASE("readiness follows its probe") {
  Node node(
      "{containers: [{name: a, " + kDemo +
      ", readinessProbe: {exec: {command: [check]}, periodSeconds: 5, failureThreshold: 1}}]}");
  node.runtime.exec_exit_code = 1;
  node.start();
  node.loop.run(30s);
  CHECK_FALSE(node.container()["ready"].as_bool());
  CHECK(node.container()["started"].as_bool());
  node.runtime.exec_exit_code = 0;
  node.loop.run(6s);
  CHECK(node.container()["ready"].as_bool());
  node.runtime.exec_exit_code = 1;
  node.loop.run(6s);
  CHECK_FALSE(node.container()["ready"].as_bool());
}

TEST_CASE("a deleted pod stops its containers, then its sidecars in reverse, then it is gone") {
  Node node("{containers: [{name: a, " + kDemo +
            ", lifecycle: {preStop: {exec: {command: [bye]}}}}], initContainers: [{name: s, " +
            kDemo + ", restartPolicy: Always}, {name: t, " + kDemo + ", restartPolicy: Always}]}");
  node.start();
  CHECK(node.runtime.running() == 3);
  node.runtime.history.clear();
  node.runtime.stop_duration = 1s;
  REQUIRE(node.api.remove_now(kPod).has_value());
  node.loop.run(10ms);
  CHECK(node.api.find(kPod) != nullptr);
  node.loop.run(10s);
  CHECK(node.runtime.history ==
        std::vector<std::string>{"exec a bye", "stop a", "stop t", "stop s"});
  CHECK(node.api.find(kPod) == nullptr);
  CHECK(node.ended);
  CHECK(node.runtime.sandboxes.empty());
  CHECK(node.runtime.containers.empty());
}

TEST_CASE("a deleted pod with finalizers keeps its terminal phase") {
  Node node("{containers: [{name: a, " + kDemo + "}]}");
  auto held = node.api.find(kPod)->root();
  held.member("metadata").set("finalizers", yaml("[example.com/hold]"));
  REQUIRE(node.api.update_now(kPod, held).has_value());
  node.start();
  node.runtime.stop_duration = 1min;  // it ignores the signal
  REQUIRE(node.api.remove_now(kPod).has_value());
  node.loop.run(2min);
  CHECK(node.ended);
  REQUIRE(node.api.find(kPod) != nullptr);
  CHECK(node.status()["phase"].as_string() == "Failed");
  CHECK(node.container()["state"]["terminated"]["exitCode"].as_int() == 137);

  // A second worker for it does not overwrite the status.
  node.worker = std::make_unique<PodWorker>(node.context, PodPtr(node.api.find(kPod)));
  node.ended = false;
  node.start();
  node.loop.run(1min);
  CHECK(node.ended);
  CHECK(node.container()["state"]["terminated"]["exitCode"].as_int() == 137);
}

TEST_CASE("a second deletion may shorten the grace period") {
  Node node("{containers: [{name: a, " + kDemo + "}]}");
  node.start();
  node.runtime.stop_duration = 1h;
  REQUIRE(node.api.remove_now(kPod).has_value());
  node.loop.run(2s);
  CHECK(node.runtime.running() == 1);
  client::DeleteOptions now;
  now.grace_period_seconds = 0;
  REQUIRE(node.api.remove_now(kPod, now).has_value());
  node.loop.run(3s);
  CHECK(node.runtime.running() == 0);
}

TEST_CASE("a zero grace period still runs the hook, and leaves two seconds after the signal") {
  Node node("{terminationGracePeriodSeconds: 0, containers: [{name: a, " + kDemo +
            ", lifecycle: {preStop: {exec: {command: [bye]}}}}]}");
  node.start();
  node.runtime.history.clear();
  client::DeleteOptions now;
  now.grace_period_seconds = 0;
  REQUIRE(node.api.remove_now(kPod, now).has_value());
  node.loop.run(1s);
  CHECK(node.runtime.history == std::vector<std::string>{"exec a bye", "stop a"});
  CHECK(node.runtime.grace_periods == std::vector<Duration>{2s});
  CHECK(node.ended);
}

TEST_CASE("a pod without its image waits, and can be deleted") {
  Node node("{containers: [{name: a, image: 'absent:1', imagePullPolicy: Never}]}");
  node.start();
  CHECK(node.waiting() == "ErrImageNeverPull");
  CHECK(node.status()["phase"].as_string() == "Pending");
  REQUIRE(node.api.remove_now(kPod).has_value());
  node.loop.run(5s);
  CHECK(node.ended);
  CHECK(node.api.find(kPod) == nullptr);
}

TEST_CASE("a missing ConfigMap volume blocks the pod until it exists") {
  Node node("{containers: [{name: a, " + kDemo + ", " + builders::kMountV +
            "}], volumes: [{name: v, configMap: {name: c}}]}");
  node.start();
  node.loop.run(5s);
  CHECK(node.runtime.history.empty());
  CHECK(node.events_of("FailedMount") > 0);
  REQUIRE(node.api
              .create_now(client::resources::kConfigMaps.at("default", "c"),
                          yaml("{metadata: {name: c}, data: {k: v}}"))
              .has_value());
  node.loop.run(1min);
  CHECK(node.runtime.running() == 1);
  const fs::path file =
      node.directory.path + "/kubelet/pods/u1/volumes/kubernetes.io~configmap/v/k";
  CHECK(fs::exists(file));
}

TEST_CASE("labels reach the files of the downward API") {
  Node node("{containers: [{name: a, " + kDemo + ", " + builders::kMountV +
            "}], volumes: [{name: v, downwardAPI: {items: "
            "[{path: labels, fieldRef: {fieldPath: metadata.labels}}]}}]}");
  node.start();
  auto labelled = node.api.find(kPod)->root();
  labelled.member("metadata").set("labels", yaml("{a: b}"));
  REQUIRE(node.api.update_now(kPod, labelled).has_value());
  node.loop.run(1s);
  std::ifstream in(node.directory.path +
                   "/memory/pods/u1/volumes/kubernetes.io~downward-api/v/labels");
  std::string text;
  std::getline(in, text);
  CHECK(text == "a=\"b\"");
}

TEST_CASE("a failed postStart hook kills the container") {
  Node node("{containers: [{name: a, " + kDemo +
            ", lifecycle: {postStart: {exec: {command: [hello]}}}}]}");
  node.runtime.exec_exit_code = 1;
  node.start();
  CHECK(node.events_of("FailedPostStartHook") > 0);
  CHECK(node.runtime.history[0] == "run a");
  CHECK(node.runtime.history[1] == "exec a hello");
  CHECK(node.runtime.history[2] == "stop a");
}

TEST_CASE("a new kubelet adopts running containers") {
  Node node("{containers: [{name: a, " + kDemo + "}]}");
  node.start();
  const std::string id = node.runtime.newest("a")->id;
  node.restart_kubelet();
  CHECK(node.runtime.running() == 1);
  node.loop.run(1min);
  CHECK(node.runtime.history == std::vector<std::string>{"run a"});
  CHECK(node.worker->instance("a")->id == id);
  CHECK(node.container()["containerID"].as_string() == "skiff://" + id);
  CHECK(node.container()["restartCount"].as_int() == 0);
}

TEST_CASE("a resize changes the cgroups of a running pod") {
  const auto resources = [](const char* memory) {
    return std::string("resources: {limits: {memory: ") + memory +
           "}, requests: {memory: " + memory + "}}";
  };
  Node node("{containers: [{name: a, " + kDemo + ", " + resources("10Mi") + "}]}");
  node.start();
  const auto resize = [&](const char* memory) {
    Value pod = node.api.find(kPod)->root();
    pod.member("spec")
        .member("containers")
        .mutable_items()[0]
        .set("resources", yaml("{" + resources(memory) + "}")["resources"]);
    REQUIRE(node.api.update_now(kPod, pod).has_value());
    node.loop.run(10ms);
  };
  const auto limit = [&] { return node.container()["resources"]["limits"]["memory"].as_string(); };
  const auto condition = [&](const std::string& type) -> std::string {
    const Value status = node.status();
    for (const Value& c : status["conditions"].items()) {
      if (c["type"].as_string() == type) return std::string(c["reason"].as_string_or("-"));
    }
    return "absent";
  };
  CHECK(limit() == "10Mi");
  resize("20Mi");
  CHECK(node.runtime.history == std::vector<std::string>{"run a", "resize pod 20971520",
                                                         "resize a 20971520",
                                                         "resize pod 20971520"});
  CHECK(limit() == "20Mi");
  CHECK(condition("PodResizeInProgress") == "absent");

  node.allocatable["memory"] = "30Mi";
  resize("40Mi");
  CHECK(condition("PodResizePending") == "Deferred");
  CHECK(limit() == "20Mi");
  CHECK(node.runtime.newest("a")->config.resources.memory_limit_bytes == 20 << 20);

  node.allocations.reserve_resources("another pod", {0, 5 << 20});
  resize("28Mi");
  CHECK(condition("PodResizePending") == "Deferred");
  node.allocations.on_capacity([&](const std::string&) { node.worker->try_resize(); });
  node.allocations.release("another pod");
  node.loop.run(10ms);
  CHECK(condition("PodResizePending") == "absent");
  CHECK(limit() == "28Mi");
  CHECK(node.runtime.newest("a")->config.attempt == 0);
}

TEST_CASE("a resize may restart the container") {
  Node node(
      "{containers: [{name: a, " + kDemo +
      ", resources: {requests: {cpu: 10m}}, resizePolicy: [{resourceName: cpu, restartPolicy: "
      "RestartContainer}]}]}");
  node.start();
  Value pod = node.api.find(kPod)->root();
  pod.member("spec")
      .member("containers")
      .mutable_items()[0]
      .set("resources", yaml("{requests: {cpu: 20m}}"));
  REQUIRE(node.api.update_now(kPod, pod).has_value());
  node.loop.run(10ms);
  CHECK(node.runtime.newest("a")->config.attempt == 1);
  CHECK(node.runtime.newest("a")->config.resources.cpu_shares == 20);
  CHECK(node.container()["restartCount"].as_int() == 1);
}

TEST_CASE("an image change replaces the container") {
  Node node("{restartPolicy: Never, containers: [{name: a, " + kDemo + "}]}");
  node.start();
  REQUIRE(node.api
              .update_now(kPod,
                          [&] {
                            Value pod = node.api.find(kPod)->root();
                            pod.member("spec")
                                .member("containers")
                                .mutable_items()[0]
                                .set("image", "docker.io/demo:1");
                            return pod;
                          }())
              .has_value());
  node.loop.run(1s);
  CHECK(node.runtime.history == std::vector<std::string>{"run a", "stop a"});
  CHECK(node.status()["phase"].as_string() == "Running");  // its image is being pulled
}

TEST_CASE("a rule restarts the whole pod") {
  Node node("{restartPolicy: Never, initContainers: [{name: i, " + kDemo +
            "}], containers: [{name: a, " + kDemo +
            ", restartPolicy: Never, restartPolicyRules: [{action: RestartAllContainers, "
            "exitCodes: {operator: In, values: [42]}}]}, {name: b, " +
            kDemo + "}]}");
  node.start();
  node.exit("i", 0);
  node.exit("a", 42);
  node.exit("i", 0);
  CHECK(node.runtime.history ==
        std::vector<std::string>{"run i", "run a", "run b", "stop b", "run i", "run a", "run b"});
  CHECK(node.container(0)["restartCount"].as_int() == 1);
  CHECK(node.container(1)["restartCount"].as_int() == 1);
  CHECK(node.status()["phase"].as_string() == "Running");
}

TEST_CASE("a pod that this node cannot run fails with a reason") {
  Node node("{os: {name: windows}, containers: [{name: a, " + kDemo + "}]}");
  node.start();
  CHECK(node.runtime.sandboxes.empty());
  CHECK(node.status()["phase"].as_string() == "Failed");
  CHECK(node.status()["reason"].as_string() == "PodOSNotSupported");
  CHECK_FALSE(node.status().has("containerStatuses"));
  CHECK(node.status()["conditions"].empty());
}

TEST_CASE("an ephemeral container joins a running pod") {
  Node node("{containers: [{name: a, " + kDemo + "}]}");
  node.start();
  Value pod = node.api.find(kPod)->root();
  pod.member("spec").set("ephemeralContainers", yaml("[{name: e, " + kDemo + "}]"));
  REQUIRE(node.api.update_now(kPod, pod).has_value());
  node.loop.run(10ms);
  const auto state = [&] {
    return Value(node.status()["ephemeralContainerStatuses"][std::size_t{0}]["state"]);
  };
  CHECK(state().has("running"));
  node.exit("e", 1);
  node.loop.run(10min);
  CHECK(state()["terminated"]["exitCode"].as_int() == 1);
  CHECK(node.runtime.history == std::vector<std::string>{"run a", "run e"});
}

TEST_CASE("a pod sync that throws is reported and retried") {
  builders::Node node("{containers: [{name: a, " + builders::kDemo + "}]}");
  node.runtime.create_throws = true;
  node.start();
  CHECK(node.events_of("FailedSync") > 0);
  node.runtime.create_throws = false;
  node.loop.run(1min);
  CHECK(node.container()["state"].has("running"));
}

}  // namespace worker_test
