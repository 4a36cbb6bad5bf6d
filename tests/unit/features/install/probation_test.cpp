#include "probation.hpp"

#include <catch2/catch_test_macros.hpp>

#include "skiff/api/codec.hpp"
#include "skiff/lib/base/files.hpp"
#include "support/fixture.hpp"
#include "upgrade.hpp"

namespace probation_test {

using namespace skiff;
using namespace skiff::install;
using namespace skiff::test;

namespace {

struct OnProbation {
  OnProbation() {
    REQUIRE(ok(files::write_private(probation_directory(data.path) + "/pending", "")));
  }
  // Whether the probation goes on after a process has run for that long.
  bool after_run(Duration length, std::function<Result<ClusterVersion>()> version = nullptr) {
    Tasks tasks(loop);
    tasks.group.spawn("probation",
                      watch_probation(loop.env, data.path, std::move(version),
                                      {[this] { return measure(); }, [this] { ++restarts; }}));
    loop.run(length);
    return is_on_probation(data.path);
  }

  // The previous version has passed these checks, and has run the pod "old".
  void set_baseline(std::set<std::string> passed) {
    NodeHealth before;
    before.passed = std::move(passed);
    before.running_pods = {"old"};
    REQUIRE(ok(files::write_private(probation_directory(data.path) + "/baseline.json",
                                    api::record_json(Baseline{before, 5min}))));
  }
  Task<NodeHealth> measure() { co_return health(loop.clock.now() - start); }
  std::string cause() const {
    return files::read_or_empty(probation_directory(data.path) + "/unhealthy");
  }

  Loop loop;
  Directory data;
  const TimePoint start = loop.clock.now();
  std::function<NodeHealth(Duration)> health;
  int restarts = 0;
};

NodeHealth failing(const std::string& check) {
  NodeHealth out;
  out.failed[check] = check + " fails";
  return out;
}

void add_pod(NodeHealth& health, const std::string& uid, const std::string& status) {
  const api::Value pod = *api::parse_yaml("metadata: {name: web, namespace: shop, uid: " + uid +
                                          "}\nstatus: {containerStatuses: [" + status + "]}");
  health.add_pod(api::corev1::Pod(pod));
}

}  // namespace

TEST_CASE("a version that stays unhealthy asks for one rollback") {
  OnProbation node;
  node.set_baseline({"dns"});
  node.health = [](Duration) { return failing("dns"); };
  for (int boots = 0; boots < 3; ++boots) node.after_run(4min);
  CHECK(node.restarts == 0);
  CHECK(node.after_run(2h));
  CHECK(node.restarts == 1);
  CHECK(node.cause() == "dns fails");
  CHECK_FALSE(node.after_run(61min));  // the hook has declined
  CHECK(node.restarts == 1);
}

TEST_CASE("a fault at the end of the probation is followed to its end") {
  OnProbation node;
  node.set_baseline({"api"});
  node.health = [](Duration age) { return age > 57min ? failing("api") : NodeHealth(); };
  CHECK(node.after_run(70min));
  CHECK(node.restarts == 1);
}

TEST_CASE("no rollback for faults that are short, old or not measurable") {
  OnProbation node;
  node.set_baseline({"api", "dns"});
  SECTION("a slow boot") {
    node.health = [](Duration age) { return age < 4min ? failing("dns") : NodeHealth(); };
  }
  SECTION("the previous version failed too") {
    node.health = [](Duration) { return failing("ingress"); };
  }
  SECTION("the quorum comes and goes") {
    node.health = [](Duration age) { return age % 5min < 3min ? failing("api") : NodeHealth(); };
  }
  CHECK_FALSE(node.after_run(70min));
  CHECK(node.restarts == 0);
}

TEST_CASE("a node runs no pods if it fails to start one that ran before, and no other runs") {
  NodeHealth before, now;
  add_pod(before, "old", "{state: {running: {}}}");
  add_pod(now, "new", "{state: {waiting: {reason: ContainerCreating}}}");
  add_pod(
      now, "old",
      "{state: {waiting: {reason: CrashLoopBackOff}}}, {state: {waiting: {reason: ErrImagePull}}}");
  CHECK_FALSE(find_regression(before, now));
  add_pod(now, "old", "{lastState: {terminated: {reason: StartError}}}");
  CHECK(find_regression(before, now) == "the node runs no pods: shop/web has StartError");
  add_pod(now, "other", "{state: {running: {}}}");
  CHECK_FALSE(find_regression(before, now));
}

TEST_CASE("a probation ends after an hour without a restart") {
  OnProbation node;
  CHECK(node.after_run(59min));
  CHECK(node.after_run(59min));
  CHECK_FALSE(node.after_run(61min));
}

TEST_CASE("a probation ends when the upgrade is finalized") {
  OnProbation server;
  SECTION("while the server runs") {
    const TimePoint finalized = server.loop.clock.now() + 1min;
    const auto version = [&] {
      return ClusterVersion(server.loop.clock.now() < finalized ? 1 : 2);
    };
    CHECK_FALSE(server.after_run(2min, version));
  }
  SECTION("just before it crashes") {
    CHECK(server.after_run(1min, [] { return ClusterVersion(1); }));
    CHECK_FALSE(server.after_run(1s, [] { return ClusterVersion(2); }));
  }
}

}  // namespace probation_test
