// From any state, a rolling update respects maxSurge and maxUnavailable and terminates.
#include "apps/deployment_plan.hpp"

#include <catch2/catch_test_macros.hpp>
#include <random>

#include "../documents.hpp"

namespace deployment_plan_test {

using namespace skiff;
using namespace skiff::controllers;

namespace {

Value pod_template(int version) {
  return *api::parse_yaml("{metadata: {labels: {app: a}}, spec: {v: " + std::to_string(version) +
                          "}}");
}

// A Deployment and its ReplicaSets, which scale immediately and delete unavailable pods first.
struct World {
  struct Set {
    int version;
    std::int64_t size;
    std::int64_t available;
    std::int64_t noted_size;  // the Deployment's, in annotations
    std::int64_t noted_most;
  };
  std::int64_t wanted = 3;
  std::string surge = "1";
  std::string unavailable = "0";
  int version = 0;
  std::vector<Set> sets;

  Rollout rollout() const {
    Value d =
        *api::parse_yaml("{spec: {replicas: " + std::to_string(wanted) +
                         ", strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: " + surge +
                         ", maxUnavailable: " + unavailable + "}}}}");
    d.member("spec").set("template", pod_template(version));
    std::vector<ReplicaSetPtr> objects;
    for (std::size_t i = 0; i < sets.size(); ++i) {
      const Set& s = sets[i];
      Value doc = Value::object();
      Value& meta = doc.member("metadata");
      meta.set("name", "s" + std::to_string(s.version));
      meta.set("creationTimestamp", format_time(WallTime(std::chrono::seconds(1000 + i))));
      meta.member("annotations").set(kDesiredReplicas, std::to_string(s.noted_size));
      meta.member("annotations").set(kMaxReplicas, std::to_string(s.noted_most));
      doc.member("spec").set("replicas", s.size);
      doc.member("spec").set("template", pod_template(s.version));
      doc.member("status").set("replicas", s.size);
      doc.member("status").set("readyReplicas", s.available);
      doc.member("status").set("availableReplicas", s.available);
      objects.push_back(make_object<appsv1::ReplicaSet>(std::move(doc)));
    }
    return Rollout(appsv1::Deployment(d), std::move(objects));
  }

  std::int64_t available() const {
    std::int64_t sum = 0;
    for (const Set& s : sets) sum += s.available;
    return sum;
  }

  void scale(const Rollout& r, const std::vector<Scale>& plan) {
    for (const Scale& change : plan) {
      REQUIRE(change.to >= 0);
      Set& s = sets[change.set];
      s = {s.version, change.to, std::min(s.available, change.to), r.desired_replicas(),
           r.desired_replicas() + r.max_surge()};
    }
  }

  // Runs one reconciliation of the Deployment.
  void step() {
    const Rollout before = rollout();
    if (is_scaling_event(before)) return scale(before, plan_proportional(before));
    if (!before.new_set) {
      sets.push_back({version, new_set_size(before, 0), 0, before.desired_replicas(),
                      before.desired_replicas() + before.max_surge()});
    }
    const Rollout r = rollout();
    const std::int64_t were_available = available();
    scale(r, plan_rolling(r));
    const std::int64_t minimum = r.desired_replicas() - r.max_unavailable();
    REQUIRE(available() >= std::min(were_available, minimum));
    REQUIRE(rollout().total_replicas() <=
            std::max(before.total_replicas(), r.desired_replicas() + r.max_surge()));
  }
};

}  // namespace

TEST_CASE("rolling update invariants hold in any state, and it completes") {
  std::mt19937 random(11);
  const auto below = [&](int n) { return static_cast<int>(random() % static_cast<unsigned>(n)); };
  const char* shares[] = {"0", "1", "3", "25%", "50%", "100%"};
  for (int round = 0; round < 500; ++round) {
    INFO("round " << round);
    World w;
    w.wanted = below(12);
    w.surge = shares[below(6)];
    w.unavailable = shares[below(6)];
    for (int i = 0; i < 40; ++i) {
      const int what = below(8);
      if (what == 0) w.version = below(4);
      if (what == 1) w.wanted = below(12);
      if (what >= 2 && !w.sets.empty()) {
        World::Set& s = w.sets[static_cast<std::size_t>(below(static_cast<int>(w.sets.size())))];
        s.available = what < 6 ? s.size : below(static_cast<int>(s.size) + 1);
      }
      w.step();
    }
    for (int i = 0; i < 60; ++i) {
      for (World::Set& s : w.sets) s.available = s.size;
      w.step();
    }
    for (const World::Set& s : w.sets) REQUIRE(s.size == (s.version == w.version ? w.wanted : 0));
  }
}

TEST_CASE("a rolling update does not count pods that an old ReplicaSet is about to delete") {
  World w;
  w.version = 2;
  w.sets = {{0, 0, 2, 3, 4}, {1, 3, 3, 3, 4}, {2, 1, 1, 3, 4}};
  CHECK(plan_rolling(w.rollout()).at(0).to == 2);
  w.sets[1].available = 4;
  CHECK(plan_rolling(w.rollout()).empty());
}

TEST_CASE("a Deployment removes unhealthy pods in a step of their own") {
  World w{.unavailable = "2", .version = 1, .sets = {{0, 3, 2, 3, 4}, {1, 1, 0, 3, 4}}};
  const std::vector<Scale> plan = plan_rolling(w.rollout());
  CHECK(plan.at(0).to == 2);
  CHECK(plan.at(1).to == 1);
}

TEST_CASE(
    "an invalid size annotation is no scaling event, and a new ReplicaSet terminates nothing") {
  const World w{.sets = {{0, 3, 3, -1, 9}}};
  CHECK(plan_proportional(w.rollout()).empty());
  CHECK(plan_status(w.rollout(), WallTime())->has_terminating_replicas());
}

}  // namespace deployment_plan_test
