#include <catch2/catch_test_macros.hpp>

#include "builders.hpp"
#include "cycle.hpp"

namespace configuration_test {

using namespace skiff;
using namespace skiff::scheduler;
using builders::node;
using builders::pod;
using builders::requesting;

namespace {

Result<Configuration> parse(const std::string& rest) {
  const std::string head =
      "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\n";
  return Configuration::parse(api::parse_yaml(head + rest).value());
}

std::string rejection(const std::string& rest) {
  const auto configuration = parse(rest);
  if (!configuration) return configuration.error().message;
  Options options;
  options.configuration = *configuration;
  const Result<void> good = Scheduler::check(options);
  return good ? "accepted" : good.error().message;
}

std::string names(const std::vector<PluginRef>& uses) {
  std::string out;
  for (const PluginRef& use : uses) {
    out += (out.empty() ? "" : " ") + use.name + ":" + std::to_string(use.weight);
  }
  return out;
}

// Returns the node that the first profile chooses, of one empty and one half-full node.
std::string choice(const std::string& rest) {
  const Profile profile = parse(rest).value().profiles.front();
  const Framework framework = Framework::make(profile, nullptr, {}).value();
  Snapshot snapshot;
  snapshot.set_node(*node("empty"));
  snapshot.set_node(*node("half"));
  snapshot.set_pod(pod("there", requesting("{cpu: '1', memory: 2Gi}"), "{}", "half"));
  const auto asks = pod("p", requesting("{cpu: 500m, memory: 1Gi}"));
  return SchedulingCycle(framework, *asks, snapshot).schedule_pod(0).node->name;
}

}  // namespace

TEST_CASE("profiles choose their plugins") {
  const auto configuration = parse(
      "percentageOfNodesToScore: 30\n"
      "podInitialBackoffSeconds: 2\n"
      "leaderElection: {leaderElect: false}\n"
      "profiles:\n"
      "- schedulerName: default-scheduler\n"
      "- schedulerName: bare\n"
      "  percentageOfNodesToScore: 100\n"
      "  plugins:\n"
      "    multiPoint: {disabled: [{name: ImageLocality}], enabled: [{name: NodeAffinity, weight: "
      "9}]}\n"
      "    score:\n"
      "      disabled: [{name: '*'}]\n"
      "      enabled: [{name: NodeResourcesFit, weight: 5}, {name: TaintToleration}]\n");
  REQUIRE(configuration.has_value());
  REQUIRE(configuration->profiles.size() == 2);
  CHECK(configuration->initial_backoff == 2s);
  const Profile& plain = configuration->profiles[0];
  const Profile& bare = configuration->profiles[1];
  CHECK(plain.percentage_of_nodes_to_score == 30);
  CHECK(bare.percentage_of_nodes_to_score == 100);
  CHECK(plain.uses("filter", "ImageLocality"));
  CHECK(!bare.uses("filter", "ImageLocality"));
  CHECK(names(bare.plugins.at("score")) == "NodeResourcesFit:5 TaintToleration:1");
  CHECK(names(bare.plugins.at("filter")).find("NodeAffinity:9") != std::string::npos);
}

TEST_CASE("invalid scheduler configurations are reported") {
  CHECK(Configuration::parse(api::parse_yaml("{kind: Pod}").value()).error().message ==
        "expected a KubeSchedulerConfiguration of kubescheduler.config.k8s.io/v1");
  CHECK(rejection("profils: []") == R"(line 1: unknown key "profils"; did you mean "profiles"?)");
  CHECK(rejection("profiles: [{schedulerName: a, plugins: {filters: {}}}]") ==
        R"(line 1: unknown key "filters" in profiles[0].plugins; did you mean "filter"?)");
  CHECK(rejection("profiles: [{schedulerName: a}, {schedulerName: a}]") ==
        "profiles[1].schedulerName: must be set and unique");
  CHECK(rejection("profiles: [{plugins: {filter: {enabled: [{name: Astrology}]}}}]") ==
        "default-scheduler: Astrology: unknown plugin");
  CHECK(rejection("profiles: [{pluginConfig: [{name: NodeResourcesFit, args: {scoringStrategy: "
                  "{type: Best}}}]}]") ==
        "default-scheduler: NodeResourcesFit: scoringStrategy: unknown type Best");
  CHECK(rejection("extenders: [{urlPrefix: 'ftp://x'}]") ==
        "extenders.urlPrefix: expected http://... or https://..., not \"ftp://x\"");
  CHECK(rejection("profiles: [{plugins: {queueSort: {disabled: [{name: '*'}]}}}]") ==
        "default-scheduler: queueSort: expected one plugin, not 0");
}

TEST_CASE("scoring strategies fill nodes or spread over them") {
  const std::string only_fit =
      "profiles:\n- plugins: {score: {disabled: [{name: '*'}], enabled: [{name: "
      "NodeResourcesFit}]}}\n"
      "  pluginConfig:\n  - name: NodeResourcesFit\n    args: {scoringStrategy: ";
  CHECK(choice(only_fit + "{type: LeastAllocated}}") == "empty");
  CHECK(choice(only_fit + "{type: MostAllocated}}") == "half");
  // The score peaks at 75%, which the half-full node reaches with the pod.
  const std::string shape =
      "{type: RequestedToCapacityRatio, requestedToCapacityRatio: {shape: [{utilization: 0, score: "
      "1}, {utilization: 75, score: 10}, {utilization: 100, score: 0}]}}}";
  CHECK(choice(only_fit + shape) == "half");
}

TEST_CASE("a profile's own node affinity holds for every pod") {
  const Profile profile =
      parse(
          "profiles: [{pluginConfig: [{name: NodeAffinity, args: {addedAffinity: "
          "{requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: "
          "[{matchExpressions: [{key: team, operator: Exists}]}]}}}}]}]")
          .value()
          .profiles.front();
  const Framework framework = Framework::make(profile, nullptr, {}).value();
  Snapshot snapshot;
  snapshot.set_node(*node("n"));
  CHECK(SchedulingCycle(framework, *pod("p"), snapshot).schedule_pod(0).message ==
        "0/1 nodes are available: 1 node(s) didn't match scheduler-enforced node affinity.");
  snapshot.set_node(*node("n", "{team: blue}"));
  CHECK(SchedulingCycle(framework, *pod("p"), snapshot).schedule_pod(0).node != nullptr);
}

TEST_CASE("a scheduler setting of the wrong type is an error") {
  CHECK(rejection("profiles: [{plugins: {score: {enabled: [{name: NodeAffinity, weight: x}]}}}]") ==
        "line 1: profiles[0].plugins.score.enabled[0].weight: expected an integer");
  CHECK(rejection("profiles: {}") == "line 1: profiles: expected a list");
  CHECK(rejection("profiles: [{pluginConfig: [{name: InterPodAffinity, args: "
                  "{hardPodAffinityWeight: x}}]}]") ==
        "line 1: profiles[0].pluginConfig[0].args.hardPodAffinityWeight: expected an integer");
}

}  // namespace configuration_test
