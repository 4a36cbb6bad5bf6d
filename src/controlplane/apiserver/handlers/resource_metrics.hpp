// Collects node and pod CPU and memory usage from kubelets for metrics.k8s.io (in place of
// metrics-server).
//
// Collection is on demand. CPU time is cumulative, so a rate needs two samples: the first request
// waits briefly for a second one, and later requests use earlier samples.
#pragma once

#include <map>
#include <string>

#include "proxy/kubelet_client.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::apiserver {

// One sample of CPU and memory usage.
struct UsageSample {
  WallTime at{};
  std::int64_t cpu_nanoseconds = 0;  // cumulative
  std::int64_t memory_bytes = 0;     // working set
};

// A kubelet's /stats/summary, sampled at `at`; its own timestamps have only second precision.
struct NodeSample {
  UsageSample node;
  // "namespace/pod" -> container -> sample.
  std::map<std::string, std::map<std::string, UsageSample>> pods;
  static NodeSample parse(const api::Value& summary, WallTime at);
};

// The two samples of a node that its rates are computed from.
struct NodeSamples {
  std::optional<NodeSample> before;
  std::optional<NodeSample> latest;

  // True if there are two, and the later one is recent.
  bool is_current(WallTime now) const;
  // Drops a sample that follows `latest` too closely for a meaningful rate, as those of concurrent
  // requests do.
  void add(NodeSample sample);
};

// Returns {"cpu": "12345n", "memory": "2048Ki"} from two samples, or nullopt if the second is not
// newer or the counter was reset.
std::optional<api::Value> usage_between(const UsageSample& before, const UsageSample& after);

class UsageCollector {
 public:
  // `registry` and `kubelets` must outlive this object.
  UsageCollector(Env env, registry::Registry& registry, const KubeletClient& kubelets)
      : env_(env), registry_(registry), kubelets_(kubelets) {}

  // NodeMetrics and PodMetrics documents, omitting those without two samples. `name` "" for all,
  // `ns` "" for every namespace.
  Task<std::vector<api::Value>> list_node_metrics(std::string name);
  Task<std::vector<api::Value>> list_pod_metrics(std::string ns, std::string name);

 private:
  // Fetches samples until each reachable node has two, of which the later one is recent.
  Task<void> refresh(std::vector<std::string> names);
  Task<void> read(std::string name);

  Env env_;
  registry::Registry& registry_;
  const KubeletClient& kubelets_;
  std::map<std::string, NodeSamples> by_name_;
};

}  // namespace skiff::apiserver
