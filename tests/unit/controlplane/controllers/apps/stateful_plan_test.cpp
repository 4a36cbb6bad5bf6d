#include <catch2/catch_test_macros.hpp>
#include <random>

#include "../documents.hpp"
#include "apps/revisions.hpp"
#include "apps/stateful_set.hpp"

namespace stateful_plan_test {

using namespace skiff;
using namespace skiff::controllers;

namespace {

const WallTime kNow{std::chrono::hours(24 * 365 * 50)};

// A StatefulSet and its pods, which plans change and which randomly change their state.
struct World {
  std::int64_t replicas = 3;
  std::int64_t start = 0;
  std::int64_t partition = 0;
  std::int64_t unavailable = 0;  // maxUnavailable; 0: not given
  bool ordered = true;
  bool on_delete = false;
  std::string current = "db-old";
  std::string update = "db-old";
  std::map<std::int64_t, Value> pods;
  std::int64_t next_uid = 0;

  Ptr<appsv1::StatefulSet> set() const {
    Value strategy = Value::object({{"type", on_delete ? "OnDelete" : "RollingUpdate"}});
    if (!on_delete) strategy.member("rollingUpdate").set("partition", partition);
    if (!on_delete && unavailable > 0) {
      strategy.member("rollingUpdate").set("maxUnavailable", unavailable);
    }
    Value spec = Value::object({{"replicas", replicas},
                                {"ordinals", Value::object({{"start", start}})},
                                {"podManagementPolicy", ordered ? "OrderedReady" : "Parallel"},
                                {"updateStrategy", std::move(strategy)}});
    Value meta = Value::object({{"name", "db"}, {"namespace", "n"}, {"uid", "set"}});
    return make_object<appsv1::StatefulSet>(
        Value::object({{"metadata", std::move(meta)}, {"spec", std::move(spec)}}));
  }

  StatefulSetSnapshot snapshot() const {
    StatefulSetSnapshot v;
    v.set = set();
    v.current.name = current;
    v.update.name = update;
    return v;
  }

  StatefulPlan plan(const StatefulSetSnapshot& snapshot) const {
    StatefulTally tally(snapshot.set, {}, {}, [](const std::string&) { return nullptr; });
    for (const auto& [ordinal, pod] : pods) {
      tally.set(pod["metadata"]["name"].as_string(), make_object<corev1::Pod>(pod));
    }
    return plan_stateful_set(snapshot, tally, kNow);
  }

  bool healthy(std::int64_t ordinal) const {
    const auto at = pods.find(ordinal);
    return at != pods.end() && api::is_ready(at->second) &&
           at->second["metadata"]["deletionTimestamp"].is_null();
  }

  void set_ready(Value& pod, bool ready) const {
    pod.member("status").set("phase", "Running");
    set_ready_condition(pod.member("status"), ready, kNow - 1h);
  }

  void apply(const StatefulPlan& plan) {
    const StatefulSetSnapshot from = snapshot();
    const FindClaim no_claims;
    const ReplicaRules rules(*from.set, no_claims);
    for (const NewReplica& created : plan.new_replicas) {
      Value pod = rules.new_pod(from.*created.revision, created.ordinal).json();
      const auto ordinal = ordinal_of("db", pod["metadata"]["name"].as_string());
      REQUIRE(ordinal);
      REQUIRE_FALSE(pods.contains(*ordinal));
      pod.member("metadata").set("uid", std::to_string(++next_uid));
      pod.member("status").set("phase", "Pending");
      pods.emplace(*ordinal, std::move(pod));
    }
    for (const PodPtr& pod : plan.removed_pods) {
      Value& meta = pods.at(*ordinal_of("db", pod->name())).member("metadata");
      REQUIRE(meta["deletionTimestamp"].is_null());
      meta.set("deletionTimestamp", format_time(kNow));
    }
  }

  void reap() {
    std::erase_if(
        pods, [](const auto& p) { return !p.second["metadata"]["deletionTimestamp"].is_null(); });
  }
};

// Checks the invariants that hold for every plan.
void check(const World& w, const StatefulPlan& plan) {
  std::int64_t away = 0;
  for (std::int64_t i = w.start; i < w.start + w.replicas; ++i) away += w.healthy(i) ? 0 : 1;
  if (w.ordered) {
    REQUIRE(plan.new_replicas.size() + plan.removed_pods.size() <=
            static_cast<std::size_t>(std::max<std::int64_t>(1, w.unavailable)));
    for (const NewReplica& created : plan.new_replicas) {
      for (std::int64_t below = w.start; below < created.ordinal; ++below)
        REQUIRE(w.healthy(below));
    }
  }
  std::int64_t updated = 0;
  for (const PodPtr& pod : plan.removed_pods) {
    const auto ordinal = *ordinal_of("db", pod->name());
    const bool beyond = ordinal < w.start || ordinal >= w.start + w.replicas;
    if (beyond || api::is_pod_terminal(*pod)) continue;
    // A healthy replica is deleted only for an update, and only at or above the partition.
    REQUIRE_FALSE(w.on_delete);
    REQUIRE(pod->labels()[kRevisionLabel] != w.update);
    REQUIRE(ordinal - w.start >= w.partition);
    if (w.unavailable == 0 || w.healthy(ordinal)) ++updated;
  }
  if (w.unavailable > 0 && updated > 0) REQUIRE(updated + away <= w.unavailable);
  if (w.unavailable == 0) REQUIRE(updated <= 1);
}

void settle(World& w) {
  for (int step = 0; step < 200; ++step) {
    const StatefulPlan plan = w.plan(w.snapshot());
    check(w, plan);
    w.apply(plan);
    w.current = plan.status->current_revision();
    w.reap();
    for (auto& [ordinal, pod] : w.pods) {
      if (!api::is_pod_terminal(pod)) w.set_ready(pod, true);
    }
  }
  REQUIRE(std::ssize(w.pods) == w.replicas);
  for (const auto& [ordinal, pod] : w.pods) {
    REQUIRE(ordinal >= w.start);
    REQUIRE(ordinal < w.start + w.replicas);
    const auto& revision = pod["metadata"]["labels"][kRevisionLabel].as_string();
    if (!w.on_delete && ordinal - w.start >= w.partition) REQUIRE(revision == w.update);
  }
  const StatefulPlan plan = w.plan(w.snapshot());
  REQUIRE(plan.new_replicas.empty());
  REQUIRE(plan.removed_pods.empty());
  REQUIRE(plan.status->ready_replicas() == w.replicas);
}

}  // namespace

TEST_CASE("StatefulSet invariants hold in any state, and it converges") {
  std::mt19937 random(11);
  const auto below = [&](int n) { return static_cast<int>(random() % static_cast<unsigned>(n)); };
  for (int round = 0; round < 300; ++round) {
    INFO("round " << round);
    World w;
    w.ordered = below(2) == 0;
    w.on_delete = below(5) == 0;
    for (int step = 0; step < 40; ++step) {
      const int what = below(12);
      if (what == 0) w.replicas = below(6);
      if (what == 1) w.start = below(3);
      if (what == 2) w.partition = below(4);
      if (what == 3) w.unavailable = below(4);
      if (what == 4) w.update = "db-" + std::to_string(below(3));
      if (what >= 5 && !w.pods.empty()) {
        Value& pod = std::next(w.pods.begin(), below(static_cast<int>(w.pods.size())))->second;
        const bool finished = api::is_pod_terminal(pod);
        if (what <= 8 && !finished) w.set_ready(pod, true);
        if (what == 9 && !finished) w.set_ready(pod, false);
        if (what == 10) pod.member("status").set("phase", below(2) == 0 ? "Failed" : "Succeeded");
        if (what == 11) w.reap();
      }
      const StatefulPlan plan = w.plan(w.snapshot());
      check(w, plan);
      w.apply(plan);
      w.current = plan.status->current_revision();
    }
    settle(w);
  }
}

TEST_CASE("ordinals are read from names") {
  CHECK(ordinal_of("db", "db-0") == 0);
  CHECK(ordinal_of("db", "db-12") == 12);
  CHECK(ordinal_of("db-1", "db-1-2") == 2);
  for (const char* other : {"db", "db-", "db-x", "db-1-2", "web-1", "db--1", "dbx-1", "db-01",
                            "db-+1", "db--0", "db-9223372036854775807"}) {
    CHECK_FALSE(ordinal_of("db", other));
  }
}

TEST_CASE("a rollback gives the old revision a new number") {
  const auto owner = [](const char* image) {
    return make_object<appsv1::StatefulSet>(*api::parse_json(
        std::string(R"({"apiVersion":"apps/v1","kind":"StatefulSet","metadata":{"name":"db"},)") +
        R"("spec":{"template":{"metadata":{"labels":{"a":"b"}},"spec":{"containers":[{"name":"c",)" +
        R"("image":")" + image + R"("}]}}}})"));
  };
  const auto one =
      make_object<appsv1::ControllerRevision>(new_revision(*owner("1"), "hash", 1, 0).release());
  const auto two =
      make_object<appsv1::ControllerRevision>(new_revision(*owner("2"), "hash", 2, 0).release());
  const std::vector<RevisionPtr> all{one, two};
  CHECK(one->name() != two->name());
  CHECK(template_of(*one).json() == owner("1")->spec().template_().json());
  CHECK(plan_revision(*owner("2"), all).revision == two);
  CHECK(plan_revision(*owner("2"), all).number == 2);
  CHECK(plan_revision(*owner("1"), all).revision == one);
  CHECK(plan_revision(*owner("1"), all).number == 3);
  CHECK(plan_revision(*owner("3"), all).revision == nullptr);
  CHECK(plan_revision(*owner("3"), all).number == 3);
  CHECK(plan_truncation(all, {two->name()}, 0) == std::vector{one});
  CHECK(plan_truncation(all, {two->name()}, 1).empty());
}

TEST_CASE("the size of a StatefulSet plan does not depend on the replica count") {
  World w;
  w.replicas = w.start = w.unavailable = 2'000'000'000;
  CHECK(w.plan(w.snapshot()).new_replicas.size() == 1);
  w.ordered = false;
  for (int i = 0; i < 2; ++i) w.apply(w.plan(w.snapshot()));
  REQUIRE(w.pods.size() == 1000);
  CHECK(w.pods.rbegin()->first == w.start + 999);
}

}  // namespace stateful_plan_test
