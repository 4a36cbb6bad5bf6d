#include <catch2/catch_test_macros.hpp>

#include "pod/status.hpp"
#include "pod/status_writer.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/lib/base/clock.hpp"
#include "support/fake_client.hpp"
#include "support/loop.hpp"
#include "unit/node/kubelet/builders.hpp"

namespace status_test {

using namespace skiff;
using namespace skiff::kubelet;
using builders::yaml;

namespace {

StatusInput input(const std::string& states, bool sandbox = true) {
  StatusInput in;
  in.observed = builders::observed(states, sandbox);
  in.host_ip = "192.0.2.1";
  in.pod_ip = "10.42.0.5";
  in.now = parse_time("2026-01-02T03:04:05Z").value();
  return in;
}

Value status_of(const Value& pod, const StatusInput& in) {
  return make_status(corev1::Pod(pod), in).release();
}

std::string condition(const Value& status, const std::string& type) {
  for (const Value& c : status["conditions"].items()) {
    if (c["type"].as_string() == type)
      return c["status"].as_string() +
             (c["reason"].is_string() ? " " + c["reason"].as_string() : "");
  }
  return "absent";
}

const std::string kTwo = "containers: [{name: a}, {name: b}]";
const std::string kInit = "containers: [{name: a}], initContainers: [{name: i}]";

}  // namespace

TEST_CASE("phase and conditions") {
  struct Row {
    const char* what;
    std::string spec;
    const char* seen;
    const char* phase;
    const char* initialized;
    const char* ready;
  };
  const Row rows[] = {
      {"nothing made", "{" + kTwo + "}", "", "Pending", "True", "False ContainersNotReady"},
      {"one runs", "{" + kTwo + "}", "a=run", "Pending", "True", "False ContainersNotReady"},
      {"both run", "{" + kTwo + "}", "a=run b=run", "Running", "True", "True"},
      {"one is not ready", "{" + kTwo + "}", "a=run b=unready", "Running", "True",
       "False ContainersNotReady"},
      {"one ended, under Always", "{" + kTwo + "}", "a=run b=1", "Running", "True",
       "False ContainersNotReady"},
      {"both ended, under Always", "{" + kTwo + "}", "a=0 b=0", "Running", "True",
       "False ContainersNotReady"},
      {"both succeeded, under Never", "{restartPolicy: Never, " + kTwo + "}", "a=0 b=0",
       "Succeeded", "True PodCompleted", "False PodCompleted"},
      {"one failed, under Never", "{restartPolicy: Never, " + kTwo + "}", "a=0 b=1", "Failed",
       "True", "False PodFailed"},
      {"one failed, under OnFailure", "{restartPolicy: OnFailure, " + kTwo + "}", "a=0 b=1",
       "Running", "True", "False ContainersNotReady"},
      {"an init container runs", "{" + kInit + "}", "i=run", "Pending",
       "False ContainersNotInitialized", "False ContainersNotReady"},
      {"an init container failed, to be run again", "{" + kInit + "}", "i=1", "Pending",
       "False ContainersNotInitialized", "False ContainersNotReady"},
      {"an init container failed for good", "{restartPolicy: Never, " + kInit + "}", "i=1",
       "Failed", "False ContainersNotInitialized", "False PodFailed"},
      {"initialized", "{" + kInit + "}", "i=0 a=run", "Running", "True", "True"},
      {"an unready sidecar",
       "{containers: [{name: a}], initContainers: [{name: s, restartPolicy: Always}]}",
       "s=unready a=run", "Running", "True", "False ContainersNotReady"},
      {"a readiness gate", "{containers: [{name: a}], readinessGates: [{conditionType: x/y}]}",
       "a=run", "Running", "True", "False ReadinessGatesNotReady"},
  };
  for (const Row& row : rows) {
    INFO(row.what);
    const Value status = status_of(builders::pod(row.spec), input(row.seen));
    CHECK(status["phase"].as_string() == row.phase);
    CHECK(condition(status, "Initialized") == row.initialized);
    CHECK(condition(status, "Ready") == row.ready);
  }
}

TEST_CASE("a deleted pod gets a terminal phase") {
  struct Row {
    const char* spec;
    const char* seen;
    const char* phase;
  };
  const Row rows[] = {
      {"{containers: [{name: a}]}", "a=0", "Succeeded"},
      {"{containers: [{name: a}]}", "a=137", "Failed"},
      {"{containers: [{name: a}]}", "", "Failed"},
      {"{containers: [{name: a}], initContainers: [{name: i}]}", "i=137", "Failed"},
      {"{restartPolicy: OnFailure, containers: [{name: a}]}", "a=1", "Failed"},
  };
  for (const Row& row : rows) {
    INFO(row.spec << " " << row.seen);
    StatusInput in = input(row.seen);
    in.ended = true;
    CHECK(status_of(builders::pod(row.spec), in)["phase"].as_string() == row.phase);
  }
}

TEST_CASE("the end of a pod terminates the waiting containers whose turn had come") {
  Value pod = builders::pod("{" + kInit + "}", "{deletionTimestamp: '2026-01-01T00:00:00Z'}");
  for (const std::string seen : {"", "i=0"}) {
    if (!seen.empty())
      pod.set("status", yaml("{conditions: [{type: Initialized, status: 'True'}]}"));
    StatusInput in = input(seen);
    in.ended = true;
    const StatusPatch status = make_status(corev1::Pod(pod), in);
    const auto init = status->init_container_statuses()[0], app = status->container_statuses()[0];
    CHECK(init.state().terminated().exit_code() == (seen.empty() ? 137 : 0));
    CHECK(app.state().terminated().reason() == (seen.empty() ? "" : "ContainerStatusUnknown"));
    CHECK(condition(status.json(), "Ready") == "False ContainersNotReady");
    CHECK(status->pod_ip() == "10.42.0.5");
    CHECK(reported_instances(app, in.now).empty());
  }
}

TEST_CASE("container statuses are sorted, and share the space for messages") {
  const auto pod =
      builders::typed_pod("{containers: [{name: d}, {name: c}, {name: b}, {name: a}]}");
  StatusInput in = input("a=1 b=1");
  in.observed.containers["a"].message = "runtime";
  in.observed.containers["a"].config.image = "old";
  in.default_registry = "docker.io";
  in.termination_messages = {{"id-a", "own"}, {"id-b", std::string(4096, 'x')}};
  const StatusPatch status = make_status(*pod, in);
  CHECK(status->container_statuses()[0].image() == "docker.io/library/old:latest");
  CHECK(status->container_statuses()[0].state().terminated().message() == "runtime: own");
  CHECK(status->container_statuses()[1].state().terminated().message().size() == 3072);
}

TEST_CASE("conditions depend on those that the pod has") {
  Value pod =
      builders::pod("{" + kInit + ", readinessGates: [{conditionType: g}, {conditionType: h}]}");
  pod.set("status",
          yaml("{conditions: [{type: Initialized, status: 'True'}, {type: h, status: Unknown}]}"));
  CHECK(condition(status_of(pod, input("i=run")), "Initialized") == "True");
  const std::string text = api::to_json(status_of(pod, input("i=0 a=run")));
  CHECK(text.find("does not exist., the status") != std::string::npos);
  CHECK(text.find("but Unknown") != std::string::npos);
}

TEST_CASE("details of a pod that is initialized again") {
  Value pod = builders::pod(
      "{hostNetwork: true, containers: [{name: a}], initContainers: [{name: s, restartPolicy: "
      "Always}, {name: i}]}");
  pod.set("status", yaml("{phase: Running, reason: NodeLost}"));
  StatusInput in = input("s=unready i=run");
  in.previous["a"] = builders::ended("a", 137);
  in.resize.in_progress = 7;
  const StatusPatch status = make_status(corev1::Pod(pod), in);
  CHECK(status->phase() == "Pending");
  CHECK(status.json()["reason"] == Value(""));
  CHECK(status->container_statuses()[0].container_id() == "skiff://id-a");
  CHECK(api::find_condition(*status, "Initialized").message().ends_with("[i]"));
  CHECK(api::find_condition(*status, "Ready").message().ends_with("[s a]"));
  CHECK(api::find_condition(*status, "PodResizeInProgress").observed_generation() == 7);
  CHECK_FALSE(api::find_condition(*status, "PodResizeInProgress").last_probe_time().empty());
  CHECK(status_of(pod, input("", false))["podIP"].as_string() == "192.0.2.1");
}

TEST_CASE("a pod holds its pod-level resources until a resize is done") {
  Value pod = builders::pod("{resources: {requests: {cpu: '1'}}}");
  pod.set("status", yaml("{resources: {requests: {cpu: '2'}}}"));
  CHECK(api::pod_requests(pod)["cpu"].value() == 2);
}

TEST_CASE("container states in the pod status") {
  const auto pod = builders::pod("{containers: [{name: a, image: demo}]}");
  const auto of = [&](const StatusInput& in) {
    return Value(status_of(pod, in)["containerStatuses"][std::size_t{0}]);
  };
  SECTION("not made yet") {
    CHECK(of(input(""))["state"]["waiting"]["reason"].as_string() == "ContainerCreating");
  }
  SECTION("waiting for init containers") {
    const auto behind = builders::pod("{containers: [{name: a}], initContainers: [{name: i}]}");
    const Value s = status_of(behind, input("i=run"));
    CHECK(s["containerStatuses"][std::size_t{0}]["state"]["waiting"]["reason"].as_string() ==
          "PodInitializing");
  }
  SECTION("without its image") {
    StatusInput in = input("");
    in.waiting["a"] = {"ErrImagePull", "no such host"};
    const Value s = of(in);
    CHECK(s["state"]["waiting"] == yaml("{reason: ErrImagePull, message: no such host}"));
    CHECK(s["lastState"].empty());
    CHECK_FALSE(s.has("containerID"));
  }
  SECTION("running") {
    StatusInput in = input("a=run");
    in.observed.containers["a"].started_at = in.now;
    const Value s = of(in);
    CHECK(s["state"]["running"]["startedAt"].as_string() == "2026-01-02T03:04:05Z");
    CHECK(s["ready"].as_bool());
    CHECK(s["started"].as_bool());
    CHECK(s["containerID"].as_string() == "skiff://id-a");
  }
  SECTION("ended and about to run again at once") {
    const Value s = of(input("a=1"));
    CHECK(s["state"]["terminated"]["exitCode"].as_int() == 1);
    CHECK(s["state"]["terminated"]["reason"].as_string() == "Error");
    CHECK_FALSE(s["ready"].as_bool());
  }
  SECTION("backing off") {
    StatusInput in = input("a=1");
    in.waiting["a"] = {"CrashLoopBackOff", "back-off 10s"};
    in.restarts["a"] = 3;
    in.termination_messages["id-a"] = "out of luck";
    const Value s = of(in);
    CHECK(s["state"]["waiting"]["reason"].as_string() == "CrashLoopBackOff");
    CHECK(s["lastState"]["terminated"]["exitCode"].as_int() == 1);
    CHECK(s["lastState"]["terminated"]["message"].as_string() == "out of luck");
    CHECK(s["restartCount"].as_int() == 3);
    in.ended = true;  // the state is then terminated
    CHECK(of(in)["state"].has("terminated"));
  }
  SECTION("running after it failed") {
    StatusInput in = input("a=run");
    in.previous["a"] = builders::ended("a", 137, "before");
    in.previous["a"].signal = 9;
    in.previous["a"].reason = "OOMKilled";
    const Value s = of(in);
    CHECK(s["state"].has("running"));
    CHECK(s["lastState"]["terminated"]["reason"].as_string() == "OOMKilled");
    CHECK_FALSE(s["lastState"]["terminated"].has("signal"));
    CHECK(s["lastState"]["terminated"]["containerID"].as_string() == "skiff://before");
  }
}

TEST_CASE("a condition keeps the time of its last transition") {
  auto pod = builders::pod("{containers: [{name: a}]}");
  pod.set("status",
          yaml("{startTime: '2026-01-01T00:00:00Z', conditions: ["
               "{type: Ready, status: 'True', lastTransitionTime: '2026-01-01T00:00:01Z'},"
               "{type: Initialized, status: 'False', reason: x, "
               "lastTransitionTime: '2026-01-01T00:00:01Z'}]}"));
  const Value status = status_of(pod, input("a=run"));
  CHECK(status["startTime"].as_string() == "2026-01-01T00:00:00Z");
  for (const Value& c : status["conditions"].items()) {
    const bool kept = c["type"].as_string() == "Ready";
    CHECK(c["lastTransitionTime"].as_string() ==
          (kept ? "2026-01-01T00:00:01Z" : "2026-01-02T03:04:05Z"));
    // A patch must remove a reason that no longer holds.
    if (c["type"].as_string() == "Initialized") CHECK((c.has("reason") && c["reason"].is_null()));
  }
}

TEST_CASE("pod and host IP addresses in the status") {
  Value status = status_of(builders::pod("{containers: [{name: a}]}"), input("a=run"));
  CHECK(status["podIP"].as_string() == "10.42.0.5");
  CHECK(status["podIPs"] == yaml("[{ip: 10.42.0.5}]"));
  CHECK(status["hostIP"].as_string() == "192.0.2.1");
  status = status_of(builders::pod("{hostNetwork: true, containers: [{name: a}]}"), input("a=run"));
  CHECK(status["podIP"].as_string() == "192.0.2.1");
}

TEST_CASE("unchanged statuses are detected") {
  struct Row {
    const char* shown;
    const char* wanted;
    bool covered;
  };
  const Row rows[] = {
      {"{phase: Running}", "{phase: Running}", true},
      {"{phase: Running, qosClass: x}", "{phase: Running}", true},
      {"{phase: Running}", "{phase: Failed}", false},
      {"{}", "{phase: Failed}", false},
      {"{}", "{restartCount: 0, ready: false, message: ''}", true},
      {"{reason: x}", "{reason: null}", false},
      {"{}", "{reason: null}", true},
      {"{}", "{lastState: {}}", true},
      {"{c: [{type: A, status: 'True'}, {type: B}]}", "{c: [{type: A, status: 'True'}]}", true},
      {"{c: [{type: B}]}", "{c: [{type: A}]}", false},
      {"{c: [{name: a}]}", "{c: [{name: a}, {name: b}]}", false},
      {"{c: [{name: a}, {name: b}]}", "{c: [{name: a}]}", false},
  };
  for (const Row& row : rows) {
    INFO(row.shown << " " << row.wanted);
    CHECK(covers(yaml(row.shown), yaml(row.wanted)) == row.covered);
  }
}

TEST_CASE("statuses are batched, and rewritten after external changes") {
  const client::Ref pods = client::resources::kPods;
  skiff::test::Loop loop;
  skiff::test::FakeClient api(loop.env);
  StatusWriter writer(loop.env, api);
  skiff::test::Tasks tasks(loop);
  tasks.group.spawn("writer", writer.run());
  for (const char* name : {"p", "q"}) {
    auto pod = builders::pod("{nodeName: n}");
    pod.member("metadata").set("name", name);
    pod.member("metadata").set("uid", std::string("uid-") + name);
    REQUIRE(api.create_now(pods.at("default", name), pod).has_value());
  }
  const auto find = [&](const char* name) { return PodPtr(api.find(pods.at("default", name))); };
  const StatusPatch wanted(yaml("{phase: Running}"));
  const auto before = find("p");
  writer.set(find("p"), wanted);
  writer.set(find("q"), wanted);
  loop.run(1s);
  CHECK(api.batches == 1);
  CHECK(find("p")->status().phase() == "Running");

  writer.set(before, wanted);  // the cache does not show the write yet
  loop.run(1s);
  writer.set(find("p"), wanted);
  loop.run(1s);
  CHECK(api.batches == 1);
  writer.set(before, wanted);  // a restore has reverted the pod
  loop.run(1s);
  CHECK(api.batches == 2);

  auto changed = find("p")->json();
  changed.member("status").set("phase", "Pending");
  REQUIRE(api.update_now(pods.at("default", "p").sub("status"), changed).has_value());
  writer.set(find("p"), wanted);
  loop.run(1s);
  CHECK(find("p")->status().phase() == "Running");

  // A write that fails is tried again.
  bool broken = true;
  api.check_admission = [&](std::string_view, const client::Ref&) -> std::optional<Error> {
    if (broken) return Error{Code::unavailable, "later"};
    return std::nullopt;
  };
  writer.set(find("q"), StatusPatch(yaml("{phase: Failed}")));
  loop.run(10ms);
  CHECK(find("q")->status().phase() == "Running");
  broken = false;
  loop.run(2s);
  CHECK(find("q")->status().phase() == "Failed");

  // Meanwhile it delays no other pod.
  Code code = Code::too_many_requests;
  int attempts = 0;
  api.check_admission = [&](std::string_view, const client::Ref& ref) -> std::optional<Error> {
    if (ref.name != "q") return std::nullopt;
    ++attempts;
    return Error{code, "no"};
  };
  writer.set(find("q"), StatusPatch(yaml("{message: large}")));
  loop.run(10ms);
  writer.set(find("p"), StatusPatch(yaml("{message: small}")));
  loop.run(10ms);
  CHECK(find("p")->status().message() == "small");
  CHECK(attempts == 1);
  loop.run(1s);
  CHECK(attempts == 2);

  // One that is too large is given up.
  code = Code::too_large;
  loop.run(1min);
  CHECK(attempts == 3);
}

TEST_CASE("a forbidden status of a pod that was removed during the write is not retried") {
  skiff::test::Loop loop;
  skiff::test::FakeClient api(loop.env);
  StatusWriter writer(loop.env, api);
  skiff::test::Tasks tasks(loop);
  tasks.group.spawn("writer", writer.run());
  auto pod = builders::pod("{nodeName: n}");
  pod.member("metadata").set("name", "p");
  const client::Ref ref = client::resources::kPods.at("default", "p");
  const PodPtr created(api.create_now(ref, pod).value());
  int writes = 0;
  // Another pod has taken the name, on another node.
  api.check_admission = [&](std::string_view, const client::Ref&) -> std::optional<Error> {
    if (++writes == 2) writer.forget(created->uid());
    return Error{Code::forbidden, "not bound to this node"};
  };
  writer.set(created, StatusPatch(yaml("{phase: Running}")));
  loop.run(1min);
  CHECK(writes == 2);
}

}  // namespace status_test
