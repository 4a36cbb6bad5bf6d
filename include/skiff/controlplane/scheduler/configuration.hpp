// The scheduling settings of KubeSchedulerConfiguration, kubescheduler.config.k8s.io/v1 ("Scheduler
// Configuration" in the Kubernetes documentation). Settings of the kube-scheduler process
// (leaderElection, clientConnection, profiling) are accepted and have no effect.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::scheduler {

// A plugin that is enabled at an extension point.
struct PluginRef {
  std::string name;
  std::int64_t weight = 1;  // score weight
};

// The scheduling profile for pods whose schedulerName is `scheduler_name`.
struct Profile {
  std::string scheduler_name = "default-scheduler";
  // percentageOfNodesToScore. 0 selects a percentage that decreases with cluster size.
  std::int64_t percentage_of_nodes_to_score = 0;
  // Maps an extension point's name in the configuration ("filter") to its plugins, in order.
  std::map<std::string, std::vector<PluginRef>, std::less<>> plugins;
  std::map<std::string, api::Value, std::less<>> args;  // by plugin name

  // The default plugins with upstream's weights.
  Profile();
  bool uses(std::string_view point, std::string_view plugin) const;
};

// An HTTP scheduler extender ("Scheduler Extender").
struct ExtenderOptions {
  std::string url;  // urlPrefix, without a slash at the end
  std::string filter_verb;
  std::string prioritize_verb;
  std::string bind_verb;
  std::string preempt_verb;
  std::int64_t weight = 1;
  Duration timeout = std::chrono::seconds(5);
  bool node_cache_capable = false;  // nodeCacheCapable: send only node names
  bool ignorable = false;           // if it is unreachable, pods are scheduled without it
  // managedResources: it is called only for pods that request one of these. Empty: for all pods.
  std::vector<std::string> managed_resources;
  std::vector<std::string> ignored_resources;  // accounted for only by the extender
  bool insecure = false;
  std::string server_name;
  std::string ca;  // PEM; "" for the system's
  std::string certificate;
  std::string key;
};

struct Configuration {
  std::vector<Profile> profiles = {Profile()};
  std::vector<ExtenderOptions> extenders;
  Duration initial_backoff = std::chrono::seconds(1);
  Duration max_backoff = std::chrono::seconds(10);

  // Returns PEM text given inline as base64 or as a file name; one of the two is "".
  using ReadPem = std::function<Result<std::string>(const std::string& base64, std::string file)>;
  // Fails with bad_request, naming the invalid field. Plugin names are validated later, by
  // Scheduler::check(). `read` is called only for extenders' certificates and keys.
  static Result<Configuration> parse(const api::Value& json, const ReadPem& read = {});
};

}  // namespace skiff::scheduler
