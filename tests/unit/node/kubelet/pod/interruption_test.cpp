// Containers and pods that are stopped, or lose something, in the middle of another step.
#include "pod/static_pods.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/emulation.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/views/certificates.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "unit/node/kubelet/pod/worker_fixture.hpp"

namespace interruption_test {

using namespace skiff;
using namespace skiff::kubelet;
using builders::kDemo;
using builders::kPod;
using builders::Node;
using builders::yaml;
using History = std::vector<std::string>;

namespace {

const std::string kProbe = ": {exec: {command: [check]}, failureThreshold: 1}";
const std::string kHook = ", lifecycle: {preStop: {exec: {command: [bye]}}}";

std::string app(const std::string& fields = "") {
  return "containers: [{name: a, " + kDemo + fields + "}]";
}

void fail_probe_until_stopping(Node& node) {
  node.runtime.exec_exit_code = 1;
  node.start();
  for (int i = 0; i < 60 && node.runtime.grace_periods.empty(); ++i) node.loop.run(1s);
  REQUIRE(node.runtime.grace_periods.size() == 1);
  node.runtime.exec_exit_code = 0;
}

void force_delete(Node& node) {
  client::DeleteOptions now;
  now.grace_period_seconds = 0;
  REQUIRE(node.api.remove_now(kPod, now).has_value());
}

void change_image(Node& node, const char* list) {
  Value pod = node.api.find(kPod)->root();
  pod.member("spec").member(list).mutable_items()[0].set("image", "other:1");
  node.images.register_builtin("other:1", node.directory.path + "/program", {});
  REQUIRE(node.api.update_now(kPod, pod).has_value());
  node.loop.run(1s);
}

// Whether an Event reads "REASON FIELD_PATH MESSAGE" from its start.
bool has_event(Node& node, const std::string& start) {
  node.loop.run(5s);
  return std::ranges::any_of(
      node.api.all(client::resources::kEvents), [&](const ObjectPtr& object) {
        const corev1::Event e(object->root());
        return fmt::format("{} {} {}", e.reason(), e.involved_object().field_path(), e.message())
            .starts_with(start);
      });
}

void request_cpu(Node& node, const std::string& amount, const char* list = "containers") {
  Value pod = node.api.find(kPod)->root();
  pod.member("spec").member(list).mutable_items()[0].set("resources",
                                                         yaml("{requests: {cpu: " + amount + "}}"));
  pod.member("metadata").set("generation", pod["metadata"]["generation"].as_int() + 1);
  REQUIRE(node.api.update_now(kPod, pod).has_value());
  node.loop.run(1s);
}

// Each "#" in `source` becomes its number.
std::string projecting(int count, const std::string& source) {
  std::string sources;
  for (int i = 0; i < count; ++i) {
    sources += std::string(source).replace(source.find('#'), 1, std::to_string(i)) + ",";
  }
  return "{serviceAccountName: sa, " + app(", volumeMounts: [{name: v, mountPath: /v}]") +
         ", volumes: [{name: v, projected: {sources: [" + sources + "]}}]}";
}

template <class T>
Task<void> expect_success(Task<Result<T>> task) {
  const Result<T> result = co_await std::move(task);
  CHECK((result ? "" : result.error().message) == "");
}

}  // namespace

TEST_CASE("a container that a probe kills restarts even if it exits with 0") {
  for (const std::string probe : {", livenessProbe", ", startupProbe"}) {
    for (const std::string_view restart : {"never", "before the exit", "after the exit"}) {
      CAPTURE(probe, restart);
      Node node("{restartPolicy: OnFailure, " + app(probe + kProbe) + "}");
      node.runtime.stop_duration = 5s;
      fail_probe_until_stopping(node);
      if (restart == "after the exit") node.runtime.exit("a", 0);
      if (restart != "never") node.restart_kubelet();
      node.loop.run(1min);
      CHECK(node.status()["phase"].as_string() == "Running");
      CHECK(node.container()["restartCount"].as_int() == 1);
      node.exit("a", 0);
      CHECK(node.status()["phase"].as_string() == "Succeeded");
    }
  }
}

TEST_CASE("a container that a probe has killed restarts after a reboot") {
  Node node("{restartPolicy: OnFailure, " + app(", livenessProbe" + kProbe) + "}");
  node.runtime.stop_duration = 2s;
  fail_probe_until_stopping(node);
  node.runtime.create_failures = 1;
  node.loop.run(3s);
  node.runtime.sandboxes.clear();
  node.runtime.containers.clear();
  node.restart_kubelet();
  CHECK(node.runtime.running() == 1);
}

TEST_CASE("a container's own restart policy decides after a failed probe") {
  for (const auto& [pod, own] : {std::pair("Never", "OnFailure"), {"OnFailure", "Never"}}) {
    Node node(fmt::format("{{restartPolicy: {}, {}}}", pod,
                          app(", livenessProbe" + kProbe + ", restartPolicy: " + own)));
    node.runtime.stop_duration = 5s;
    fail_probe_until_stopping(node);
    node.loop.run(1min);
    CHECK(node.runtime.running() == (std::string_view(own) == "Never" ? 0 : 1));
  }
}

TEST_CASE("a new kubelet starts the container that was stopped for a new image") {
  Node node("{restartPolicy: Never, " + app() + "}");
  node.runtime.stop_duration = 5s;
  node.start();
  change_image(node, "containers");
  node.runtime.exit("a", 0);
  node.restart_kubelet();
  CHECK(node.runtime.history == History{"run a", "stop a", "run a"});
}

TEST_CASE("a new image does not interrupt an init container") {
  Node node("{" + app() + ", initContainers: [{name: i, " + kDemo + "}]}");
  node.start();
  change_image(node, "initContainers");
  CHECK(node.runtime.history == History{"run i"});
}

TEST_CASE("a probe's initial delay counts from the start of the container") {
  Node node("{" + app(", livenessProbe: {exec: {command: [check]}, initialDelaySeconds: 60}") +
            "}");
  node.start();
  node.loop.run(50s);
  node.restart_kubelet();
  node.loop.run(25s);
  CHECK(node.runtime.history == History{"run a", "exec a check"});
}

TEST_CASE("a liveness probe first runs after a period, and not again once it has failed") {
  Node node("{" + app(", livenessProbe" + kProbe) + "}");
  node.runtime.exec_exit_code = 1;
  node.runtime.stop_duration = 1h;
  node.start();
  node.loop.run(9s);
  CHECK(node.runtime.history == History{"run a"});
  node.loop.run(25s);
  CHECK(node.runtime.history == History{"run a", "exec a check", "stop a"});
}

TEST_CASE("a killed container has no back-off while it runs for longer than that") {
  Node node("{" + app(", livenessProbe: {exec: {command: [check]}}") + "}");
  node.runtime.exec_exit_code = 1;
  node.start();
  node.loop.run(121s);
  CHECK(node.container()["restartCount"].as_int() == 4);
  node.loop.run(30s);
  CHECK(node.waiting() == "CrashLoopBackOff");
}

TEST_CASE("a probe's kill without a grace period skips the hook") {
  Node node("{terminationGracePeriodSeconds: 0, " + app(", livenessProbe" + kProbe + kHook) + "}");
  fail_probe_until_stopping(node);
  CHECK(std::ranges::count(node.runtime.history, "exec a bye") == 0);
}

TEST_CASE("a pod that has ended is unready at once, and terminal when its sidecar has stopped") {
  for (const bool deadline : {false, true}) {
    Node node("{restartPolicy: Never, activeDeadlineSeconds: 60, " + app() +
              ", initContainers: [{name: s, restartPolicy: Always, " + kDemo + "}]}");
    node.runtime.stop_duration = 10s;
    node.start();
    node.loop.run(deadline ? 61s : 1s);
    if (!deadline) node.exit("a", 0);
    CHECK(node.status()["phase"].as_string() == "Running");
    CHECK_FALSE(api::has_true_condition(node.status(), "Ready"));
    node.loop.run(30s);
    CHECK(node.status()["phase"].as_string() == (deadline ? "Failed" : "Succeeded"));
  }
}

TEST_CASE("a sidecar's signal does not wait for an init container") {
  Node node("{" + app() + ", initContainers: [{name: s, restartPolicy: Always, " + kDemo +
            "}, {name: i, " + kDemo + "}]}");
  node.runtime.stop_duration = 10s;
  node.start();
  REQUIRE(node.api.remove_now(kPod).has_value());
  node.loop.run(1s);
  CHECK(node.runtime.grace_periods.size() == 2);
}

TEST_CASE("a crash and other containers' readiness are reported during a slow restart") {
  Node node("{" + app("}, {name: b, " + kDemo + ", readinessProbe" + kProbe) + "}");
  node.start();
  node.runtime.create_duration = 14s;
  node.exit("a", 1);
  CHECK(node.container(0)["state"].has("terminated"));
  CHECK(node.container(1)["ready"].as_bool());
  node.runtime.exec_exit_code = 1;
  node.loop.run(11s);
  CHECK_FALSE(node.container(1)["ready"].as_bool());
}

TEST_CASE("a pod has a status while its postStart hook runs") {
  Node node("{" + app(", lifecycle: {postStart: {sleep: {seconds: 1000}}}") + "}");
  node.start();
  CHECK(node.waiting() == "ContainerCreating");
  node.exit("a", 1);  // ends the sleep
  CHECK(node.runtime.history == History{"run a", "run a"});
}

TEST_CASE("restarting all containers has a condition, and no hooks, grace period or back-off") {
  Node node("{" +
            app(kHook + "}, {name: b, " + kDemo +
                ", restartPolicy: Never, restartPolicyRules: [{action: RestartAllContainers, "
                "exitCodes: {operator: In, values: [7]}}]") +
            "}");
  node.runtime.stop_duration = 1h;
  node.start();
  for (int round = 0; round < 3; ++round) {
    node.runtime.history.clear();
    node.exit("b", 7);
    CHECK(api::has_true_condition(node.status(), "AllContainersRestarting"));
    node.loop.run(4s);
    CHECK_FALSE(api::has_true_condition(node.status(), "AllContainersRestarting"));
    CHECK(node.runtime.history == History{"stop a", "run a", "run b"});
    CHECK(node.container(1)["lastState"]["terminated"]["exitCode"].as_int() == 7);
  }
}

TEST_CASE("a new kubelet keeps the termination message of the previous instance") {
  Node node("{" + app(", terminationMessagePath: said") + "}");
  node.start();
  const runtime::Mount mount = node.runtime.newest("a")->config.mounts.back();
  CHECK(mount.container_path == "/said");
  std::ofstream(mount.host_path) << "why";
  node.exit("a", 1);
  node.restart_kubelet();
  node.runtime.create_duration = 1s;
  node.exit("a", 2);
  CHECK(node.container()["lastState"]["terminated"]["message"].as_string() == "why");
}

TEST_CASE("a pod that a client has failed reports how its containers ended") {
  Node node("{" + app() + "}");
  node.start();
  Value pod = node.api.find(kPod)->root();
  pod.member("status").set("phase", "Failed");
  REQUIRE(node.api.update_now(kPod.sub("status"), pod).has_value());
  node.loop.run(1s);
  CHECK(node.container()["state"].has("terminated"));
  CHECK(node.status()["phase"].as_string() == "Failed");
}

TEST_CASE("an orphan's containers get the stop signal, and no hook") {
  Node node("{" + app(kHook) + "}");
  node.start();
  const std::vector<std::string> sandboxes(1, node.worker->sandbox());
  node.tasks.group.spawn("orphans", stop_orphans(&node.context, &node.tasks.group, sandboxes));
  node.loop.run(1s);
  CHECK(node.runtime.grace_periods == std::vector<Duration>{2s});
  CHECK(node.runtime.history == History{"run a", "stop a"});
}

TEST_CASE("Events about containers") {
  const std::string post_start = app(", lifecycle: {postStart: {exec: {command: [hi]}}}");
  const std::pair<std::string, std::string> rows[] = {
      {post_start, "FailedPostStartHook spec.containers{a} PostStartHook failed"},
      {post_start, "Killing spec.containers{a} FailedPostStartHook"},
      {app(kHook + ", livenessProbe" + kProbe), "FailedPreStopHook spec.containers{a}"},
      {app() + ", initContainers: [{name: s, restartPolicy: Always, " + kDemo + ", startupProbe" +
           kProbe + "}]",
       "Killing spec.initContainers{s} Init container s failed startup probe"},
      {app() + ", ephemeralContainers: [{name: e, targetContainerName: a, " + kDemo + "}]",
       "Failed spec.ephemeralContainers{e} Error: unable to find target container a"},
      {"containers: [{name: a, image: x, imagePullPolicy: Never}]",
       "Failed spec.containers{a} Error: ErrImageNeverPull"},
  };
  for (const auto& [spec, event] : rows) {
    INFO(event);
    Node node("{" + spec + "}");
    node.runtime.exec_exit_code = 1;
    node.start();
    node.loop.run(11s);
    CHECK(has_event(node, event));
  }
}

TEST_CASE("a deleted pod reports its status before its containers are stopped") {
  Node node("{" + app("}, {name: b, " + kDemo) + "}");
  node.runtime.stop_duration = 20s;
  node.start();
  node.runtime.exit("a", 1);
  REQUIRE(node.api.remove_now(kPod).has_value());
  node.loop.run(1s);
  CHECK(node.container(0)["state"].has("terminated"));
  CHECK(node.container(1)["ready"].as_bool());
}

TEST_CASE("the status names a failed postStart hook until the container runs again") {
  Node node("{" + app(", lifecycle: {postStart: {exec: {command: [say, hi]}}}") + "}");
  node.runtime.exec_exit_code = 1;
  node.runtime.create_duration = 2s;
  node.start();
  node.loop.run(3s);
  CHECK(node.waiting() == "PostStartHookError");
  const std::string message = node.container()["state"]["waiting"]["message"].as_string();
  CHECK(message.starts_with("Exec lifecycle hook ([say hi]) for Container"));
}

TEST_CASE("a resize ends a back-off") {
  Node node("{" + app() + "}");
  node.start();
  node.exit("a", 1);
  node.exit("a", 1);
  request_cpu(node, "20m");
  CHECK(node.runtime.running() == 1);
}

TEST_CASE("a new kubelet completes a resize") {
  Node node("{" + app() + "}", "{conditions: [{type: PodResizeInProgress, status: 'True'}]}");
  node.start();
  CHECK(has_event(node, "ResizeCompleted"));
}

TEST_CASE("a resize that arrives during another one is applied") {
  Node node("{" + app(", resizePolicy: [{resourceName: cpu, restartPolicy: RestartContainer}]") +
            "}");
  node.runtime.stop_duration = 5s;
  node.start();
  request_cpu(node, "20m");
  CHECK(api::has_true_condition(node.status(), "PodResizeInProgress"));
  request_cpu(node, "30m");
  CHECK(has_event(node, "Killing spec.containers{a} Container a resize requires restart"));
  CHECK(node.runtime.newest("a")->config.resources.cpu_shares == 30);
}

TEST_CASE("a deadline and the times of conditions do not depend on the API server") {
  Node node("{activeDeadlineSeconds: 60, " + app() + "}");
  const std::string start = format_time(node.loop.env.clock->wall());
  node.api.check_admission = [](std::string_view, const client::Ref& ref) -> std::optional<Error> {
    if (ref.resource == "pods") return unavailable("later");
    return std::nullopt;
  };
  node.start();
  node.loop.run(61s);
  CHECK(node.runtime.running() == 0);
  node.api.check_admission = nullptr;
  node.loop.run(2s);
  const Value status = node.status();
  CHECK(status["startTime"].as_string() == start);
  CHECK(api::find_condition(status, "Initialized")["lastTransitionTime"].as_string() == start);
}

TEST_CASE("a static pod survives a new comment, and may not reference API objects") {
  const std::string start = "{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {" + app();
  CHECK(static_pod(start + "}}", "n1").value()->uid() ==
        static_pod(start + "}} # note", "n1").value()->uid());
  CHECK_FALSE(static_pod(start + ", serviceAccountName: sa}}", "n1").has_value());
}

TEST_CASE("a deletion starts a sidecar's hook at once, and ends liveness probes") {
  Node node("{" + app(", livenessProbe" + kProbe) +
            ", initContainers: [{name: s, restartPolicy: Always, " + kDemo + kHook + "}]}");
  node.start();
  node.runtime.history.clear();
  node.runtime.stop_duration = 20s;
  REQUIRE(node.api.remove_now(kPod).has_value());
  node.loop.run(19s);
  CHECK(node.runtime.history == History{"stop a", "exec s bye"});
  node.loop.run(2s);
  CHECK(node.runtime.grace_periods == std::vector<Duration>{30s, 10s});
}

TEST_CASE("a forced deletion shortens the grace period after a failed probe") {
  Node node("{" + app(", livenessProbe" + kProbe) + "}");
  node.runtime.stop_duration = 1h;
  fail_probe_until_stopping(node);
  force_delete(node);
  node.loop.run(3s);
  CHECK(node.runtime.running() == 0);
}

TEST_CASE("an eviction interrupts a postStart hook, and sends the stop signal") {
  Node node("{" + app(", lifecycle: {postStart: {sleep: {seconds: 1000}}}") + "}");
  node.start();
  node.worker->evict("low on memory");
  node.loop.run(5s);
  CHECK(node.runtime.grace_periods == std::vector<Duration>{2s});
}

TEST_CASE("the preStop hook runs after a failed postStart hook") {
  Node node(
      "{restartPolicy: Never, " +
      app(", lifecycle: {postStart: {exec: {command: [hi]}}, preStop: {exec: {command: [bye]}}}") +
      "}");
  node.runtime.exec_exit_code = 1;
  node.start();
  CHECK(node.runtime.history == History{"run a", "exec a hi", "exec a bye", "stop a"});
}

TEST_CASE("a container does not start if its image was removed during its creation") {
  Node node("{containers: [{name: a, image: 'empty:1', imagePullPolicy: Never}]}");
  const std::string& directory = node.directory.path;
  std::ofstream(directory + "/manifest.json")
      << R"([{"Config":"c.json","RepoTags":["empty:1"],"Layers":[]}])";
  std::ofstream(directory + "/c.json")
      << R"({"config":{"Cmd":["x"]},"rootfs":{"type":"layers","diff_ids":[]}})";
  REQUIRE(std::system(("cd " + directory + " && tar cf i.tar manifest.json c.json").c_str()) == 0);
  node.tasks.group.spawn("import",
                         expect_success(node.images.import_archive(directory + "/i.tar")));
  node.loop.run();
  node.runtime.create_duration = 1s;
  node.start();
  node.tasks.group.spawn("remove", expect_success(node.images.remove("empty:1")));
  node.loop.run(1min);
  CHECK(node.runtime.containers.empty());
  CHECK(node.waiting() == "ErrImageNeverPull");
}

TEST_CASE("a deleted pod requests no more certificates") {
  REQUIRE(api::emulate({.release = {37}}).has_value());
  const ScopeExit restore([] { CHECK(api::emulate({}).has_value()); });
  Node node(
      projecting(50, "{podCertificate: {signerName: a.io/s, keyType: ED25519, keyPath: k#}}"));
  for (const client::Ref& ref : {client::resources::kServiceAccounts.at("default", "sa"),
                                 client::resources::kNodes.at("", "n1")}) {
    REQUIRE(node.api.create_now(ref, yaml("{metadata: {name: " + ref.name + "}}")).has_value());
  }
  node.start();
  force_delete(node);
  node.loop.run(1min);
  CHECK(node.ended);
  CHECK(node.api.all(client::ref_of<api::certificatesv1::PodCertificateRequest>()).size() == 1);
}

TEST_CASE("objects beyond the limit of watches are polled, and other namespaces get watches") {
  Node node(projecting(1100, "{configMap: {name: c#, optional: true}}"));
  node.start();
  CHECK(node.runtime.running() == 1);
  const std::size_t lists = node.api.lists;
  CHECK(lists < 1010);
  CHECK(node.events_of("TooManyWatches") == 1);
  node.objects.use("u2", client::resources::kSecrets.at("other", "s"));
  node.loop.run();
  CHECK(node.api.lists == lists + 1);
  for (const std::string name : {"c0", "c1099"}) {  // lost its watch; never had one
    const Value map = yaml("{metadata: {name: " + name + "}, data: {" + name + ": x}}");
    REQUIRE(node.api.create_now(client::resources::kConfigMaps.in("default"), map).has_value());
    node.loop.run(61s);
    CHECK(std::filesystem::exists(node.options.memory_dir +
                                  "/pods/u1/volumes/kubernetes.io~projected/v/" + name));
  }
}

TEST_CASE("a pod with too many projected sources is not set up") {
  Node node(projecting(2001, "{secret: {name: s#, optional: true}}"));
  node.start();
  CHECK(node.events_of("FailedMount") > 0);
  CHECK(node.api.lists < 10);
}

TEST_CASE("a container that is due does not wait for a sidecar that is killed at that moment") {
  Node node("{" + app() + ", initContainers: [{name: s, restartPolicy: Always, " + kDemo +
            ", startupProbe: {exec: {command: [check]}, failureThreshold: 100}}]}");
  node.start();
  node.loop.run(15s);
  REQUIRE(node.runtime.running() == 2);
  node.runtime.exec_exit_code = 1;
  node.runtime.exit("a", 1);
  change_image(node, "initContainers");
  std::erase(node.runtime.history, "exec s check");
  CHECK(node.runtime.history == History{"run s", "run a", "stop s", "run s", "run a"});
}

TEST_CASE("a static pod survives a half-written manifest, but not one that stays invalid") {
  Node node("{" + app() + "}");
  node.options.static_pods = node.directory.path + "/static.yaml";
  const std::string manifest = "{kind: Pod, metadata: {name: s}, spec: {" + app() + "}}";
  std::ofstream(node.options.static_pods) << manifest;
  client::TypedInformer<corev1::Pod> informer(node.pods);
  StaticPods pods(node.loop.env, node.api, informer, node.statuses, node.options);
  skiff::test::Tasks tasks(node.loop);
  pods.start(tasks.group, [](const PodPtr&, const PodPtr&) {});
  node.loop.run(1s);
  // A single file is read every 20 s.
  const auto runs_with = [&](const std::string& text) {
    std::ofstream(node.options.static_pods) << text;
    node.loop.run(21s);
    return !pods.all().at(0)->deleting();
  };
  CHECK(runs_with(manifest.substr(0, 30)));
  CHECK(runs_with(manifest));
  CHECK(runs_with(""));
  CHECK_FALSE(runs_with(""));
}

TEST_CASE("the last of two files defines a static pod, but not its UID") {
  Node node("{" + app() + "}");
  node.options.static_pods = node.directory.path + "/static";
  std::filesystem::create_directory(node.options.static_pods);
  for (const std::string file : {"s.yaml", "s.yaml.bak"}) {
    std::ofstream(node.options.static_pods + "/" + file)
        << "{kind: Pod, metadata: {name: s, uid: own, labels: {file: " + file + "}}, spec: {" +
               app() + "}}";
  }
  client::TypedInformer<corev1::Pod> informer(node.pods);
  StaticPods pods(node.loop.env, node.api, informer, node.statuses, node.options);
  node.tasks.group.spawn("load", pods.load());
  node.loop.run(1s);
  CHECK(pods.all().at(0)->labels()["file"] == "s.yaml.bak");
  CHECK(pods.all().at(0)->uid() != "own");
}

TEST_CASE("a resize restarts a container although its cgroup would not change") {
  Node node("{" +
            app(", resources: {requests: {cpu: 1m}}, resizePolicy: [{resourceName: cpu, "
                "restartPolicy: RestartContainer}]") +
            "}");
  node.start();
  request_cpu(node, "2m");
  CHECK(node.runtime.history == History{"run a", "stop a", "run a"});
}

TEST_CASE("a sidecar is changed only after its startup probe has succeeded") {
  Node node("{" + app() + ", initContainers: [{name: s, restartPolicy: Always, " + kDemo +
            ", startupProbe: {exec: {command: [check]}, failureThreshold: 100}}]}");
  node.runtime.exec_exit_code = 1;
  node.start();
  request_cpu(node, "20m", "initContainers");
  change_image(node, "initContainers");
  node.restart_kubelet();
  CHECK(node.runtime.grace_periods.empty());
  CHECK(node.status()["initContainerStatuses"].items()[0]["resources"].empty());
  CHECK(api::has_true_condition(node.status(), "PodResizeInProgress"));
  node.runtime.exec_exit_code = 0;
  node.loop.run(15s);
  CHECK(node.runtime.newest("s")->config.image == "other:1");
  CHECK(node.runtime.newest("s")->config.resources.cpu_shares == 20);
  CHECK(has_event(node, "ResizeCompleted"));
}

}  // namespace interruption_test
