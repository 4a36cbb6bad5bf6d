#include <catch2/catch_test_macros.hpp>
#include <random>

#include "../documents.hpp"
#include "batch/job_tally.hpp"

namespace job_plan_test {

using namespace skiff;
using namespace skiff::controllers;

namespace {

const WallTime kStart{std::chrono::hours(24 * 365 * 50)};
constexpr const char* kIndex = "batch.kubernetes.io/job-completion-index";

// A Job, its pods, and a controller that may stop after each of its writes.
class World {
 public:
  World(std::mt19937& random, bool indexed) : random_(random), indexed_(indexed) {
    spec_ = Value::object({{"completions", 4},
                           {"parallelism", 2},
                           {"backoffLimit", 1000},
                           {"completionMode", indexed ? "Indexed" : "NonIndexed"},
                           {"template", Value::object({{"spec", Value::object()}})}});
  }

  int below(int n) { return static_cast<int>(random_() % static_cast<unsigned>(n)); }
  bool ended() const { return finished_condition(*job()).is_set(); }

  void live() {
    now_ += std::chrono::seconds(below(30));
    if (below(10) == 0) spec_.set("parallelism", 1 + below(4));
    if (below(20) == 0) spec_.set("suspend", below(2) == 0);
    for (auto& [name, pod] : pods_) {
      const int what = below(12);
      const bool running = !api::is_pod_terminal(pod);
      if (what < 3 && running) end(pod, "Succeeded");
      if (what == 3 && running) end(pod, "Failed");
      if (what == 4 && pod_active(corev1::Pod(pod))) remove(pod);
    }
    reap();
  }

  void reconcile(bool reliable) {
    if (ended()) return;
    JobTally pods(job(), {}, {});
    for (const auto& [name, pod] : pods_) pods.set(name, make_object<corev1::Pod>(pod));
    const auto stops = [&] { return !reliable && below(8) == 0; };
    const JobPlan plan = plan_job(*job(), pods, {}, now_);
    for (const PodPtr& pod : plan.uncounted) {
      if (stops()) return;
      release(*pod);
    }
    for (const auto* list : {&plan.uncounted, &plan.removed}) {
      for (const PodPtr& pod : *list) {
        if (stops()) return;
        remove(pods_.at(pod->name()));
      }
    }
    for (const auto& pod : plan.created) {
      if (stops()) return;
      make(job_pod(*job(), pod).json());
    }
    REQUIRE(running() <= spec_["parallelism"].as_int());
    if (stops()) return;
    check(plan.status.json());
    status_ = plan.status.json();
    for (const PodPtr& pod : plan.released) {
      if (stops()) return;
      release(*pod);
    }
  }

  // The expected values, recorded as pods end.
  std::int64_t succeeded = 0;
  std::int64_t failed = 0;
  std::set<std::string> indexes;
  Value status() const { return status_; }
  void resume() {
    spec_.set("suspend", false);
    now_ += 1h;
  }
  bool any_finalizer() const {
    return std::ranges::any_of(
        pods_, [](const auto& p) { return has_job_finalizer(corev1::Pod(p.second)); });
  }

 private:
  Ptr<batchv1::Job> job() const {
    Value meta = Value::object({{"name", "j"}, {"namespace", "n"}, {"uid", "job"}});
    return make_object<batchv1::Job>(
        Value::object({{"metadata", std::move(meta)}, {"spec", spec_}, {"status", status_}}));
  }
  std::int64_t running() const {
    return std::ranges::count_if(pods_,
                                 [](const auto& p) { return pod_active(corev1::Pod(p.second)); });
  }
  void check(const Value& next) const {
    REQUIRE(next["succeeded"].as_int() >= status_["succeeded"].as_int());
    REQUIRE(next["failed"].as_int() >= status_["failed"].as_int());
    REQUIRE(next["succeeded"].as_int() <= succeeded);
    REQUIRE(next["failed"].as_int() <= failed);
  }
  void make(Value pod) {
    const std::string name = "p" + std::to_string(++next_);
    Value& meta = pod.member("metadata");
    meta.set("name", name);
    meta.set("uid", name);
    meta.set("creationTimestamp", format_time(now_));
    pod.member("status").set("phase", "Running");
    pods_.emplace(name, std::move(pod));
  }
  void end(Value& pod, const char* phase) {
    const bool gone = !pod["metadata"]["deletionTimestamp"].is_null();
    pod.member("status").set("phase", phase);
    const Value when = Value::object({{"finishedAt", format_time(now_)}});
    const Value state = Value::object({{"terminated", when}});
    pod.member("status").set("containerStatuses",
                             Value::array({Value::object({{"state", state}})}));
    // One that was being deleted has been counted as failed already, or is not to be counted.
    if (!has_job_finalizer(corev1::Pod(pod)) || gone) return;
    if (std::string_view(phase) == "Failed") {
      ++failed;
    } else if (!indexed_ ||
               indexes.insert(pod["metadata"]["annotations"][kIndex].as_string()).second) {
      ++succeeded;
    }
  }
  void remove(Value& pod) {
    if (!pod["metadata"]["deletionTimestamp"].is_null()) return;
    pod.member("metadata").set("deletionTimestamp", format_time(now_));
    if (has_job_finalizer(corev1::Pod(pod)) && !api::is_pod_terminal(pod)) {
      ++failed;
      pod.member("status").set("phase", "Failed");
    }
  }
  void release(corev1::Pod pod) {
    const auto at = pods_.find(pod.name());
    if (at != pods_.end()) at->second.member("metadata").erase("finalizers");
  }
  void reap() {
    std::erase_if(pods_, [](const auto& p) {
      return !p.second["metadata"]["deletionTimestamp"].is_null() &&
             !has_job_finalizer(corev1::Pod(p.second));
    });
  }

  std::mt19937& random_;
  bool indexed_;
  WallTime now_ = kStart;
  Value spec_;
  Value status_ = Value::object();
  std::map<std::string, Value> pods_;
  int next_ = 0;
};

}  // namespace

TEST_CASE("a Job counts every pod once, across controller restarts") {
  std::mt19937 random(5);
  for (int round = 0; round < 400; ++round) {
    INFO("round " << round);
    World w(random, round % 2 == 1);
    for (int i = 0; i < 60 && !w.ended(); ++i) {
      w.live();
      w.reconcile(false);
    }
    for (int i = 0; i < 400 && !w.ended(); ++i) {
      w.resume();
      w.live();
      w.resume();
      w.reconcile(true);
    }
    REQUIRE(w.ended());
    const Document<batchv1::Job> job(Value::object({{"status", w.status()}}));
    REQUIRE(finished_condition(*job).type() == "Complete");
    REQUIRE(w.status()["succeeded"].as_int() == w.succeeded);
    REQUIRE(w.status()["failed"].as_int() == w.failed);
    REQUIRE(w.succeeded >= 4);
    REQUIRE_FALSE(w.any_finalizer());
    REQUIRE(w.status()["uncountedTerminatedPods"].empty());
  }
}

TEST_CASE("indexes are kept as intervals") {
  std::mt19937 random(3);
  for (int round = 0; round < 300; ++round) {
    IndexSet set;
    IndexSet other;
    std::set<std::int64_t> truth;
    std::set<std::int64_t> truth_other;
    for (int i = 0; i < 12; ++i) {
      const std::int64_t a = random() % 30;
      const std::int64_t b = random() % 30;
      set.insert(a);
      truth.insert(a);
      other.insert(b);
      truth_other.insert(b);
      if (i % 2 == 1) continue;
      const std::int64_t erased = random() % 30;
      set.erase(erased);
      truth.erase(erased);
    }
    REQUIRE(set.size() == std::ssize(truth));
    REQUIRE(IndexSet::parse(set.to_string(), 30) == set);
    std::int64_t intersection_size = 0;
    std::vector<std::int64_t> missing;
    for (std::int64_t i = 0; i < 30; ++i) {
      REQUIRE(set.contains(i) == truth.contains(i));
      const auto from = truth.lower_bound(i);
      REQUIRE(set.count(i, i + 7) == std::distance(from, truth.lower_bound(i + 7)));
      REQUIRE(set.last_below(i).value_or(-1) == (from == truth.begin() ? -1 : *std::prev(from)));
      REQUIRE(set.first_missing(i) == (truth.contains(i) ? set.first_missing(i + 1) : i));
      if (truth.contains(i) && truth_other.contains(i)) ++intersection_size;
      if (!truth.contains(i) && missing.size() < 5) missing.push_back(i);
    }
    REQUIRE(set.intersection_size(other) == intersection_size);
    REQUIRE(set.missing(5, 30) == missing);
  }
  CHECK(IndexSet::parse("1,3-5,7", 100).to_string() == "1,3-5,7");
  CHECK(IndexSet::parse("0,1,2", 100).to_string() == "0-2");
  CHECK(IndexSet::parse("4-90", 6).to_string() == "4,5");
  CHECK(IndexSet::parse("x,-1,3-1,,9-", 100).to_string().empty());
}

TEST_CASE("Job failures back off exponentially") {
  CHECK(failure_backoff(0) == 0s);
  CHECK(failure_backoff(1) == 10s);
  CHECK(failure_backoff(3) == 40s);
  CHECK(failure_backoff(7) == 10min);
  CHECK(failure_backoff(1'000'000) == 10min);
}

TEST_CASE("sidecars count for the end and the restarts of a pod, other init containers do not") {
  const auto pod = parse_object<corev1::Pod>(R"(
spec: {initContainers: [{name: i}, {name: s, restartPolicy: Always}]}
status:
  containerStatuses: [{name: c, state: {terminated: {finishedAt: "2026-01-01T00:00:01Z"}}}]
  initContainerStatuses:
  - {name: i, restartCount: 9}
  - {name: s, restartCount: 2, state: {terminated: {finishedAt: "2026-01-01T00:00:07Z"}}})");
  CHECK(format_time(finished_at(*pod)) == "2026-01-01T00:00:07Z");
  CHECK(DeletionCandidate(pod).sidecar_restart_count == 2);
}

TEST_CASE("the first matching pod failure policy rule applies") {
  const Value policy = *api::parse_yaml(R"(rules:
- {action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}
- {action: FailJob, onExitCodes: {containerName: main, operator: In, values: [42]}}
- {action: FailIndex, onExitCodes: {operator: NotIn, values: [1, 2]}})");
  using enum FailurePolicyMatch::Action;
  struct Row {
    const char* status;
    FailurePolicyMatch::Action action;
  };
  const Row rows[] = {
      {"{}", count},
      {"{conditions: [{type: DisruptionTarget, status: 'True'}]}", ignore},
      {"{containerStatuses: [{name: main, state: {terminated: {exitCode: 42}}}]}", fail_job},
      {"{containerStatuses: [{name: other, state: {terminated: {exitCode: 42}}}]}", fail_index},
      {"{initContainerStatuses: [{name: i, state: {terminated: {exitCode: 3}}}]}", fail_index},
      {"{containerStatuses: [{name: main, state: {terminated: {exitCode: 1}}}]}", count},
      {"{containerStatuses: [{name: main, state: {terminated: {exitCode: 0}}}]}", count},
      {"{containerStatuses: [{name: main, state: {running: {}}}]}", count},
  };
  for (const Row& row : rows) {
    INFO(row.status);
    const Value pod =
        Value::object({{"metadata", Value::object({{"name", "p"}, {"namespace", "n"}})},
                       {"status", *api::parse_yaml(row.status)}});
    const FailurePolicyMatch verdict =
        match_failure_policy(batchv1::PodFailurePolicy(policy), corev1::Pod(pod));
    CHECK(verdict.action == row.action);
    if (row.action == fail_job) {
      CHECK(verdict.message ==
            "Container main for pod n/p failed with exit code 42 matching FailJob rule at index 1");
    }
  }
}

}  // namespace job_plan_test
