// Simulated nodes under virtual time, on an API server in memory.
#include <catch2/catch_test_macros.hpp>

#include "pod_plan.hpp"
#include "skiff/features/simulated/nodes.hpp"
#include "support/fake_client.hpp"
#include "support/loop.hpp"

namespace skiff::test::nodes_test {
namespace {

using client::resources::kNodes;
using client::resources::kPods;

Value parse(std::string_view json) { return api::parse_json(json).value(); }

bool succeeds(const Result<ObjectPtr>& result) { return result.has_value(); }

struct Fixture {
  explicit Fixture(simulated::Options options)
      : client(loop.env),
        informers(loop.env, client),
        nodes(loop.env, client, informers, options),
        tasks(loop) {
    informers.start(tasks.group);
    nodes.start(tasks.group);
    loop.run();
  }
  void bind(const std::string& name, const std::string& extra_spec,
            const std::string& node = "sim-0") {
    const std::string json = R"({"metadata":{"name":")" + name + R"("},"spec":{"nodeName":")" +
                             node + R"(","containers":[{"name":"c","image":"i"}])" + extra_spec +
                             "}}";
    REQUIRE(succeeds(client.create_now(kPods.in("default"), parse(json))));
    loop.run();
  }
  ObjectPtr pod(const std::string& name) const { return client.find(kPods.at("default", name)); }
  std::string phase(const std::string& name) const {
    const ObjectPtr found = pod(name);
    return found ? (*found)["status"]["phase"].as_string() : "gone";
  }

  Loop loop;
  FakeClient client;
  client::InformerFactory informers;
  simulated::Nodes nodes;
  Tasks tasks;
};

simulated::Options options_with(std::int64_t nodes, std::string_view rules = R"({"pods":[]})") {
  simulated::Options out;
  out.nodes = nodes;
  out.rules = simulated::parse_rules(parse(rules)).value();
  return out;
}

}  // namespace

TEST_CASE("simulated nodes become ready and run pods") {
  Fixture w(options_with(3));
  REQUIRE(w.client.all(kNodes).size() == 3);
  w.bind("a", "");
  w.bind("b", "");
  CHECK(w.phase("a") == "Running");
  CHECK((*w.pod("a"))["status"]["podIP"].as_string() !=
        (*w.pod("b"))["status"]["podIP"].as_string());
  w.loop.run(1h);
  CHECK(w.phase("a") == "Running");
  REQUIRE(succeeds(w.client.remove_now(kPods.at("default", "a"))));
  w.loop.run();
  CHECK(w.phase("a") == "gone");
}

TEST_CASE("pods of other nodes are left alone") {
  Fixture w(options_with(1));
  REQUIRE(succeeds(w.client.create_now(kNodes, parse(R"({"metadata":{"name":"real"}})"))));
  w.bind("a", "", "real");
  CHECK(w.phase("a").empty());
  // The node is now marked as simulated.
  const Value fake = parse(R"({"metadata":{"annotations":{"kwok.x-k8s.io/node":"fake"}}})");
  REQUIRE(succeeds(w.client.patch_now(kNodes.at("", "real"), fake)));
  w.loop.run();
  CHECK(w.phase("a") == "Running");
}

TEST_CASE("rules say when pods start, end and fail") {
  Fixture w(
      options_with(1, R"({"pods":[{"selector":"app=batch","starts":"2s","runs":"10s","exitCode":3},
                              {"namespace":"default","runs":"1m-2m"}]})"));
  w.bind("once", R"(,"restartPolicy":"Never")");
  w.loop.run(3min);
  CHECK(w.phase("once") == "Succeeded");

  const std::string batch =
      R"({"metadata":{"name":"b","labels":{"app":"batch"}},"spec":{"nodeName":"sim-0",
      "restartPolicy":"OnFailure","containers":[{"name":"c","image":"i"}]}})";
  REQUIRE(succeeds(w.client.create_now(kPods.in("default"), parse(batch))));
  w.loop.run(1s);
  CHECK(w.phase("b").empty());
  w.loop.run(2s);
  CHECK(w.phase("b") == "Running");
  w.loop.run(12s);
  const ObjectPtr failed = w.pod("b");
  const Value& waiting = (*failed)["status"]["containerStatuses"][std::size_t{0}];
  CHECK(waiting["state"]["waiting"]["reason"].as_string() == "CrashLoopBackOff");
  CHECK(waiting["lastState"]["terminated"]["exitCode"].as_int() == 3);
  w.loop.run(10s);
  const ObjectPtr again = w.pod("b");
  CHECK((*again)["status"]["containerStatuses"][std::size_t{0}]["restartCount"].as_int() == 1);
}

TEST_CASE("invalid simulation rules are rejected") {
  for (const char* text : {R"({})", R"({"pods":[{"starts":"3s-1s"}]})",
                           R"({"pods":[{"fails":"x"}]})", R"({"pods":[{"fails":"101%"}]})",
                           R"({"pods":[{"speed":"1s"}]})", R"({"pods":[{"runs":"soon"}]})"}) {
    INFO(text);
    CHECK_FALSE(simulated::parse_rules(parse(text)).has_value());
  }
}

TEST_CASE("watchers see the final status of a deleted pod") {
  const auto pod = api::Object::make(parse(R"({"metadata":{"name":"p","uid":"u","finalizers":["x"],
      "deletionTimestamp":"2026-01-01T00:00:00Z"},"spec":{"containers":[{"name":"c"}]},
      "status":{"phase":"Running","startTime":"2026-01-01T00:00:00Z"}})"));
  const auto step = simulated::next_step(api::corev1::Pod(pod->root()), {}, "", WallTime{});
  REQUIRE(step.has_value());
  CHECK_FALSE(step->remove);
  CHECK(step->status->phase() == "Failed");
}

}  // namespace skiff::test::nodes_test
