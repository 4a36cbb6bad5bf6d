#include "fuzz.hpp"
#include "skiff/controlplane/scheduler/scheduler.hpp"

using namespace skiff;

// A KubeSchedulerConfiguration that parses yields either a scheduler or an error message.
extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  const auto document = api::parse_yaml(text);
  if (!document) return 0;
  const auto configuration = scheduler::Configuration::parse(*document);
  if (!configuration) {
    SKIFF_ASSERT(!configuration.error().message.empty(), "says what is wrong");
    return 0;
  }
  SKIFF_ASSERT(!configuration->profiles.empty(), "somebody places pods");
  scheduler::Options options;
  options.configuration = *configuration;
  const Result<void> good = scheduler::Scheduler::check(options);
  SKIFF_ASSERT(good || !good.error().message.empty(), "says what is wrong");
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  using namespace std::string_view_literals;
  static constexpr std::string_view kSeeds[] = {
      "apiVersion: kubescheduler.config.k8s.io/v1\n"
      "kind: KubeSchedulerConfiguration\n"
      "profiles:\n"
      "- schedulerName: packed\n"
      "  plugins: {score: {disabled: [{name: '*'}], enabled: [{name: NodeResourcesFit, weight: "
      "5}]}}\n"
      "  pluginConfig:\n"
      "  - name: NodeResourcesFit\n"
      "    args: {scoringStrategy: {type: RequestedToCapacityRatio, requestedToCapacityRatio:\n"
      "      {shape: [{utilization: 0, score: 0}, {utilization: 100, score: 10}]}}}\n"
      "- schedulerName: other\n"sv,
      "{apiVersion: kubescheduler.config.k8s.io/v1, kind: KubeSchedulerConfiguration, extenders: "
      "[{urlPrefix: 'http://127.0.0.1/x', filterVerb: filter, httpTimeout: 5s, managedResources: "
      "[{name: example.com/x, ignoredByScheduler: true}]}], podMaxBackoffSeconds: 20}"sv,
  };
  return kSeeds;
}
