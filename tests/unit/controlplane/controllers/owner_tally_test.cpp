// The StatefulSet and Job controllers work from changes. They must reach the same state as a scan
// of all pods, with work that does not depend on the number of pods.
#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>

#include "batch/job.hpp"
#include "manager.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/lib/base/log.hpp"

namespace owner_tally_test {

using namespace skiff;
using namespace skiff::controllers;
namespace resources = client::resources;

namespace {

const client::Ref kPods = resources::kPods.in("a");
const client::Ref kClaims = resources::kPersistentVolumeClaims.in("a");
const std::string kTemplate =
    "selector: {matchLabels: {app: web}}, "
    "template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c}]}}";

// One workload named "web" and its controller.
class Workload {
 public:
  Workload(std::string controller, const client::Ref& kind, const std::string& type,
           const std::string& spec)
      : ref(kind.at("a", "web")), controller_(std::move(controller)) {
    log::set_level(log::Level::off);
    api.check_admission = [this](std::string_view, const client::Ref& at) -> std::optional<Error> {
      if (editing_ || at.resource == "events") return std::nullopt;
      ++writes;
      if (at.resource == "persistentvolumeclaims" && refuse_claims)
        return Error{Code::forbidden, ""};
      if (failing && pick(3) == 0) return Error{Code::unavailable, "injected"};
      return std::nullopt;
    };
    const std::string text =
        fmt::format("{{{}, metadata: {{name: web}}, spec: {{{}, {}}}}}", type, spec, kTemplate);
    REQUIRE(api.create_now(kind.in("a"), api::parse_yaml(text).value()).has_value());
    loop.run(5s);
  }

  std::size_t pick(std::size_t choices) { return random_.next() % choices; }
  const Value& operator[](const char* field) const { return (*api.find(ref))[field]; }

  void patch(const client::Ref& at, const std::string& text) {
    editing_ = true;
    (void)api.patch_now(at, api::parse_yaml(text).value());
    editing_ = false;
  }
  void remove(const client::Ref& at, std::int64_t grace) {
    client::DeleteOptions options;
    options.grace_period_seconds = grace;
    editing_ = true;
    (void)api.remove_now(at, options);
    editing_ = false;
  }
  void set_status(const api::Object& pod, const char* phase, bool ready) {
    patch(kPods.at(pod.key()).sub("status"),
          fmt::format("status: {{phase: {}, conditions: [{{type: Ready, status: '{}', "
                      "lastTransitionTime: '{}'}}]}}",
                      phase, ready ? "True" : "False", format_time(loop.clock.wall())));
  }

  // Starts and stops pods. Returns false if there was nothing to do.
  bool run_kubelets() {
    const std::int64_t before = api.revision;
    for (const ObjectPtr& pod : api.all(kPods)) {
      if (pod->deleting()) {
        if (!api::is_pod_terminal(pod->root())) set_status(*pod, "Failed", false);
        remove(kPods.at(pod->key()), 0);
      } else if (!api::is_pod_terminal(pod->root()) && !api::is_ready(pod->root())) {
        patch(kPods.at(pod->key()), "spec: {nodeName: node}");
        set_status(*pod, "Running", true);
      }
    }
    return api.revision != before;
  }
  void converge() {
    do loop.run(20min);  // longer than any backoff
    while (run_kubelets());
  }

  void change_pod(const char* last_phase) {
    const std::vector<ObjectPtr> pods = api.all(kPods);
    if (pods.empty()) return;
    const ObjectPtr pod = pods[pick(pods.size())];
    const client::Ref at = kPods.at(pod->key());
    const std::size_t what = pick(8);
    if (what == 0) return remove(at, pick(2) == 0 ? 0 : 30);
    // A terminating pod is not adopted again, and the creation of its successor would keep failing.
    if (what == 1 && !pod->deleting()) return patch(at, "metadata: {ownerReferences: null}");
    if (what == 2) return api.break_watches({Code::expired, "injected"}, true);
    if (api::is_pod_terminal(pod->root())) return;
    if (what <= 4) return set_status(*pod, what == 3 ? "Failed" : last_phase, false);
    set_status(*pod, "Running", !api::is_ready(pod->root()));
  }

  // Makes changes while some of the controller's writes fail, and then compares with a new
  // controller, which scans all pods.
  void random_round(const std::function<void()>& change) {
    failing = pick(4) == 0;
    for (std::size_t left = 1 + pick(6); left > 0; --left) {
      change();
      if (pick(2) == 0) loop.run(std::chrono::milliseconds(pick(300)));
    }
    loop.run(1s);
    failing = false;
    if (pick(2) == 0) run_kubelets();
    if (controller_ == "job") loop.run(10min);  // a new controller knows no earlier backoff
    // Ends between two whole seconds, at which pods become available.
    loop.run(60s - loop.clock.wall().time_since_epoch() % 1s + 500ms);
    const std::size_t before = writes;
    const test::Manager restarted(loop, api, {controller_});
    loop.run();
    REQUIRE(writes == before);
  }

  double examined_after(const std::function<void()>& change) {
    const double before = test::examined_objects(loop, controller_);
    change();
    loop.run(5s);
    return test::examined_objects(loop, controller_) - before;
  }

  std::int64_t count_pods(bool (*matches)(corev1::Pod)) const {
    return std::ranges::count_if(api.all(kPods),
                                 [&](auto& pod) { return matches(corev1::Pod(pod->root())); });
  }

  test::Loop loop;
  test::FakeClient api{loop.env};
  client::Ref ref;
  std::size_t writes = 0;  // by the controller, without Events
  bool failing = false;
  bool refuse_claims = false;

 private:
  std::string controller_;
  SeededRandom random_{1};
  bool editing_ = false;
  test::Manager manager_{loop, api, {controller_}};
};

Workload stateful_set(const std::string& spec) {
  return {"statefulset", resources::kStatefulSets, "apiVersion: apps/v1, kind: StatefulSet",
          spec + ", volumeClaimTemplates: [{metadata: {name: my-data}}]"};
}

Workload job(const std::string& spec) {
  return {"job", resources::kJobs, "apiVersion: batch/v1, kind: Job", spec};
}

batchv1::JobCondition finished_condition(const Workload& w) {
  return controllers::finished_condition(batchv1::Job(w.api.find(w.ref)->root()));
}

void change_stateful_set(Workload& w) {
  const client::Ref claim = kClaims.at("a", fmt::format("my-data-web-{}", w.pick(8)));
  const auto spec = [&w](const std::string& fields) { w.patch(w.ref, "spec: {" + fields + "}"); };
  switch (w.pick(16)) {
    case 0:
      return spec(fmt::format("replicas: {}", w.pick(8)));
    case 1:
      return spec(fmt::format("ordinals: {{start: {}}}", w.pick(3)));
    case 2:
      return spec(fmt::format("minReadySeconds: {}", w.pick(200)));
    case 3:
      return spec(fmt::format("template: {{metadata: {{labels: {{v: v{}}}}}}}", w.pick(3)));
    case 4:
      return spec(fmt::format("persistentVolumeClaimRetentionPolicy: {{when{}: {}}}",
                              w.pick(2) ? "Scaled" : "Deleted", w.pick(2) ? "Delete" : "Retain"));
    case 5:
    case 6:
      return w.remove(claim, 0);
    case 7:
      return w.patch(claim, "metadata: {ownerReferences: null}");
    default:
      return w.change_pod("Pending");
  }
}

void change_job(Workload& w) {
  const std::size_t what = w.pick(10);
  if (what == 0) return w.patch(w.ref, fmt::format("spec: {{parallelism: {}}}", w.pick(12)));
  if (what == 1) return w.patch(w.ref, fmt::format("spec: {{suspend: {}}}", w.pick(3) == 0));
  w.change_pod("Succeeded");
}

std::int64_t claims_owned_by(const Workload& w, const std::string& kind) {
  return std::ranges::count_if(w.api.all(kClaims), [&](const ObjectPtr& claim) {
    const Value* owner = api::controller_of(claim->root());
    return owner != nullptr && (*owner)["kind"].as_string() == kind;
  });
}

}  // namespace

TEST_CASE("after random changes, a scan of a StatefulSet's pods finds nothing to correct") {
  const std::string spec = GENERATE(
      "podManagementPolicy: OrderedReady", "podManagementPolicy: Parallel",
      "podManagementPolicy: Parallel, updateStrategy: {rollingUpdate: {maxUnavailable: 3}}");
  Workload w = stateful_set("replicas: 6, " + spec);
  for (int round = 0; round < 200; ++round) {
    INFO(spec << ", round " << round);
    w.random_round([&] { change_stateful_set(w); });
    REQUIRE(w["status"]["readyReplicas"].as_int() == w.count_pods([](corev1::Pod pod) {
      return api::is_ready(pod) && api::controller_of(pod).is_set();
    }));
  }
}

TEST_CASE("after random changes, a scan of a Job's pods finds nothing to correct") {
  const std::string spec = GENERATE("completionMode: NonIndexed",
                                    "completionMode: Indexed, podReplacementPolicy: Failed",
                                    "completionMode: Indexed, backoffLimitPerIndex: 2");
  Workload w = job("completions: 1000, parallelism: 8, backoffLimit: 1000, " + spec);
  for (int round = 0; round < 200; ++round) {
    INFO(spec << ", round " << round);
    w.random_round([&] { change_job(w); });
    REQUIRE(w["status"]["active"].as_int() == w.count_pods(pod_active));
  }
  CHECK(w["status"]["succeeded"].as_int() > 0);
  CHECK(w["status"]["failed"].as_int() > 0);
}

TEST_CASE("a change of a large StatefulSet examines only the pods that it affects") {
  Workload w = stateful_set("replicas: 1200, podManagementPolicy: Parallel");
  w.converge();
  REQUIRE(w["status"]["readyReplicas"].as_int() == 1200);
  const ObjectPtr pod = w.api.find(kPods.at("a", "web-7"));
  CHECK(w.examined_after([&] { w.set_status(*pod, "Running", false); }) == 1);
  CHECK(w["status"]["readyReplicas"].as_int() == 1199);
  CHECK(w.examined_after([&] { w.patch(w.ref, "spec: {replicas: 1201}"); }) == 1);
  CHECK(w["status"]["replicas"].as_int() == 1201);
  w.converge();
  const std::string update = "spec: {template: {metadata: {labels: {v: v2}}}}";
  CHECK(w.examined_after([&] { w.patch(w.ref, update); }) == 1);
  CHECK(w.count_pods(pod_terminating) == 1);
}

// One plan handles 500 pods.
TEST_CASE("the PVCs of a large StatefulSet get their owners before their pods are deleted") {
  Workload w = stateful_set("replicas: 1200, podManagementPolicy: Parallel");
  w.converge();
  w.patch(
      w.ref,
      "spec: {persistentVolumeClaimRetentionPolicy: {whenScaled: Delete, whenDeleted: Delete}}");
  w.loop.run(5s);
  CHECK(claims_owned_by(w, "StatefulSet") == 1200);

  w.refuse_claims = true;
  w.patch(w.ref, "spec: {replicas: 50}");
  w.loop.run(5s);
  CHECK(w.count_pods(pod_terminating) == 0);
  w.refuse_claims = false;
  w.loop.run(1min);
  CHECK(w.count_pods(pod_terminating) == 1150);
  CHECK(claims_owned_by(w, "Pod") == 1150);
  CHECK(claims_owned_by(w, "StatefulSet") == 50);
}

TEST_CASE("a change of a large Job examines only the pods that it affects") {
  const std::string mode = GENERATE("NonIndexed", "Indexed");
  Workload w = job("completions: 5000, parallelism: 1200, completionMode: " + mode);
  w.converge();
  REQUIRE(w["status"]["ready"].as_int() == 1200);
  const ObjectPtr pod = w.api.all(kPods).front();
  CHECK(w.examined_after([&] { w.set_status(*pod, "Running", false); }) == 1);
  // The pod is examined when it finishes, is counted and loses its finalizer. It has a successor.
  CHECK(w.examined_after([&] { w.set_status(*pod, "Succeeded", false); }) == 4);
  CHECK(w["status"]["succeeded"].as_int() == 1);
  CHECK(w.examined_after([&] { w.patch(w.ref, "spec: {parallelism: 1201}"); }) == 1);
  CHECK(w["status"]["active"].as_int() == 1201);
}

TEST_CASE("a large Job that fails stops all of its pods and counts each once") {
  Workload w = job("completions: 5000, parallelism: 1200, backoffLimit: 0");
  w.converge();
  w.set_status(*w.api.all(kPods).front(), "Failed", false);
  w.loop.run(5s);
  CHECK(w.count_pods(pod_active) == 0);
  CHECK(!finished_condition(w).is_set());
  w.converge();
  CHECK(finished_condition(w).type() == "Failed");
  CHECK(w["status"]["failed"].as_int() == 1200);
  CHECK(w.count_pods(has_job_finalizer) == 0);
}

TEST_CASE("a PVC that cannot be created delays only its own pod of a parallel StatefulSet") {
  Workload w = stateful_set("replicas: 3, podManagementPolicy: Parallel");
  w.converge();
  w.refuse_claims = true;
  w.patch(w.ref, "spec: {replicas: 4}");
  w.remove(kPods.at("a", "web-0"), 0);
  w.set_status(*w.api.find(kPods.at("a", "web-1")), "Failed", false);
  w.converge();
  CHECK(w["status"]["readyReplicas"].as_int() == 3);
  CHECK_FALSE(w.api.find(kPods.at("a", "web-3")));
}

TEST_CASE("a Job reaches its deadline on time while the creation of its pods keeps failing") {
  Workload w = job("parallelism: 0, activeDeadlineSeconds: 700");
  w.api.check_admission = [](std::string_view, const client::Ref& at) -> std::optional<Error> {
    if (at.resource == "pods") return Error{Code::forbidden, "exceeded quota"};
    return std::nullopt;
  };
  w.patch(w.ref, "spec: {parallelism: 1}");
  w.loop.run(700s);
  CHECK(finished_condition(w).reason() == "DeadlineExceeded");
}

TEST_CASE("a Job whose pods are refused sends one pod, and retries within a minute") {
  Workload w = job("parallelism: 0");
  int refused = 0;
  w.api.check_admission = [&](std::string_view, const client::Ref& at) -> std::optional<Error> {
    if (at.resource != "pods") return std::nullopt;
    ++refused;
    return Error{Code::forbidden, "exceeded quota"};
  };
  w.patch(w.ref, "spec: {parallelism: 200}");
  w.loop.run(1ms);
  CHECK(refused == 1);
  w.loop.run(25min);
  w.api.check_admission = nullptr;
  w.loop.run(61s);
  CHECK(w.count_pods(pod_active) == 200);
}

TEST_CASE("a Job backs off although its failed pods are gone") {
  Workload w = job("parallelism: 1");
  for (const auto delay : {10s, 20s, 40s}) {
    w.remove(kPods.at(w.api.all(kPods).at(0)->key()), 0);
    w.loop.run(delay - 1s);
    CHECK(w.api.all(kPods).empty());
    w.loop.run(2s);
  }
  CHECK(w["status"]["failed"].as_int() == 3);
}

TEST_CASE("a Job scales down its newest pod, whatever its cost, and does not back off for it") {
  Workload w = job("parallelism: 1");
  w.converge();
  const client::Ref first = kPods.at(w.api.all(kPods).at(0)->key());
  w.patch(first, "metadata: {annotations: {controller.kubernetes.io/pod-deletion-cost: '-9'}}");
  w.patch(w.ref, "spec: {parallelism: 2}");
  w.converge();
  for (const int parallelism : {1, 2}) {
    w.patch(w.ref, fmt::format("spec: {{parallelism: {}}}", parallelism));
    w.loop.run(1s);
    CHECK(w.count_pods(pod_active) == parallelism);
  }
  CHECK_FALSE(w.api.find(first)->deleting());
}

}  // namespace owner_tally_test
