// Tests the health summary for unhealthy nodes and pods.
#include "skiff/features/diagnostics/health.hpp"

#include <catch2/catch_test_macros.hpp>

namespace health_test {

using namespace skiff;
using namespace skiff::diagnostics;

namespace {

Health health_of(const char* nodes, const char* pods) {
  return cluster_health({}, *api::parse_yaml(nodes), {.pods = *api::parse_yaml(pods)});
}

}  // namespace

TEST_CASE("a healthy cluster has a summary and no warnings") {
  const Health h = health_of(
      R"(items: [{metadata: {name: a}, status: {conditions: [{type: Ready, status: "True"}]}}])",
      R"(items: [{status: {phase: Running}}, {status: {phase: Succeeded}}])");
  CHECK(h.nodes == "1 node, 1 ready");
  CHECK(h.pods == "2 pods: 1 running, 1 succeeded");
  CHECK(h.warnings.empty());
}

TEST_CASE("each warning has a remedy") {
  const Health h = health_of(R"(
items:
- {metadata: {name: a}, status: {conditions: [{type: Ready, status: Unknown, message: silent}]}}
- {metadata: {name: b}, spec: {unschedulable: true}, status: {conditions: [{type: Ready, status: "True"}]}}
)",
                             R"(
items:
- metadata: {name: p, namespace: x}
  status: {phase: Running, containerStatuses: [{state: {waiting: {reason: CrashLoopBackOff}}}]}
- metadata: {name: q, namespace: x}
  status: {phase: Pending, containerStatuses: [{state: {waiting: {reason: ErrImagePull, message: none}}}]}
- metadata: {name: r, namespace: x}
  status: {phase: Pending, conditions: [{type: PodScheduled, status: "False", reason: Unschedulable, message: full}]}
- metadata: {name: s, namespace: x}
  status: {phase: Pending, containerStatuses: [{state: {waiting: {reason: ContainerCreating}}}]}
)");
  REQUIRE(h.warnings.size() == 5);
  CHECK(h.warnings[0].what == "node a is not ready: silent");
  CHECK(h.warnings[1].advice == "skiff kubectl uncordon b");
  CHECK(h.warnings[2].advice == "skiff kubectl logs -n x p");
  CHECK(h.warnings[3].what == "pod x/q failed to pull its image: none");
  CHECK(h.warnings[4].what == "pod x/r is unschedulable: full");
  CHECK(h.warnings[4].advice == "skiff why -n x r");
}

TEST_CASE("a container that restarted with its node has not crashed") {
  const auto warnings = [](const std::string& reason) {
    const std::string pods = R"(items: [{status: {phase: Running, containerStatuses: [{
      restartCount: 3, state: {running: {}}, lastState: {terminated: {exitCode: 137, reason: )" +
                             reason + "}}}]}}]";
    return health_of("items: []", pods.c_str()).warnings.size();
  };
  CHECK(warnings("ContainerStatusUnknown") == 0);
  CHECK(warnings("Error") == 1);
}

TEST_CASE("a blocked event loop is reported") {
  const api::Value none;
  const auto warnings_after_stall = [&](int ms) {
    const cmdutil::ClusterStatus server{.served_by = "a", .longest_turn_ms = ms};
    return cluster_health(server, none, {}).warnings;
  };
  CHECK(warnings_after_stall(40).empty());
  REQUIRE(warnings_after_stall(900).size() == 1);
  CHECK(
      warnings_after_stall(900)[0].what.starts_with("server a blocked its event loop for 900 ms"));
}

TEST_CASE("the number of warnings is limited") {
  std::string pods = "items:\n";
  for (int i = 0; i < 50; ++i) {
    pods +=
        "- {metadata: {name: p, namespace: x}, status: {containerStatuses: [{state: {waiting: "
        "{reason: CrashLoopBackOff}}}]}}\n";
  }
  const Health h = health_of("items: []", pods.c_str());
  CHECK(h.warnings.size() == kMaxWarnings);
  CHECK(h.warnings.back().what == "and 31 more");
}

TEST_CASE("what a node reports is attributed to it, and does not hide other warnings") {
  std::string nodes = "items:\n- metadata: {name: a, annotations: {skiff.io/problems: '[";
  for (int i = 0; i < 30; ++i) nodes += R"({"what": "b is lost", "advice": "rm"},)";
  nodes += "{}]'}}\n- metadata: {name: b}\n";
  const Health h = health_of(nodes.c_str(), "items: []");
  CHECK(h.warnings[0].what.starts_with("node a is not ready"));
  CHECK(h.warnings[1].what == "node a: b is lost");
  CHECK(h.warnings[1].advice == "that node suggests: rm");
  CHECK(h.warnings.back().node == "b");
}

TEST_CASE("API data adds no lines to warnings and no words to their commands") {
  const Health h = health_of(R"(
items:
- metadata: {name: a, annotations: {skiff.io/problems: '[{"what": "x\ny", "advice": "x\ry"}]'}}
  status: {conditions: [{type: Ready, status: Unknown, message: "silent\n! forged"}]}
)",
                             R"(
items:
- metadata: {name: p, namespace: x}
  status: {containerStatuses: [{image: "a';b $(c)\nd", state: {waiting: {reason: ErrImagePull, message: "e\nf"}}}]}
- metadata: {name: q, namespace: x}
  status: {containerStatuses: [{name: "c;d", state: {waiting: {reason: CrashLoopBackOff}}}]}
- metadata: {name: r, namespace: x}
  status: {containerStatuses: [{image: --all, state: {waiting: {reason: ErrImagePull}}}]}
- metadata: {name: s, namespace: x}
  status: {containerStatuses: [{image: "example.test/web:1", state: {waiting: {reason: ErrImagePull}}}]}
)");
  REQUIRE(h.warnings.size() == 6);
  for (const Health::Warning& warning : h.warnings) {
    CHECK((warning.what + warning.advice).find_first_of("\r\n") == std::string::npos);
  }
  CHECK(h.warnings[2].advice.ends_with(R"(skiff image load 'a'\'';b $(c) d')"));
  CHECK(h.warnings[3].advice == "skiff kubectl logs -n x q -c 'c;d'");
  CHECK(h.warnings[4].advice.ends_with("skiff image load -- --all"));
  CHECK(h.warnings[5].advice.ends_with("skiff image load example.test/web:1"));
  CHECK(with_cluster_flags("skiff image load 'skiff why x'", "--context c") ==
        "skiff image load --context c 'skiff why x'");
}

}  // namespace health_test
