// Collects node and pod CPU and memory usage from kubelets for metrics.k8s.io (in place of
// metrics-server).
//
// Collection is on demand. CPU time is cumulative, so a rate needs two samples: the first request
// waits briefly for a second one, and later requests use earlier samples.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "proxy/kubelet_client.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/mutex.hpp"

namespace skiff::apiserver {

// The recent samples of a node or container.
class UsageHistory {
 public:
  struct Sample {
    WallTime at{};            // when the kubelet measured it, by the node's clock
    double start_time = 0;    // of a container, in Unix seconds
    double cpu_seconds = 0;   // cumulative
    double memory_bytes = 0;  // working set
  };
  // Keeps the shortest history that covers 15 s. A restart or an incomplete sample clears it.
  void add(const Sample& sample);

  bool has_rate() const { return samples_.size() > 1; }
  // These require has_rate().
  WallTime time() const { return samples_.back().at; }
  Duration window() const { return time() - samples_.front().at; }
  api::Value usage() const;  // {"cpu": "12345n", "memory": "2048Ki"}

 private:
  std::vector<Sample> samples_;  // oldest first
};

struct KubeletUsage {
  // Takes a response of /metrics/resource, and forgets whatever that lacks. Ignores one that
  // follows the last too closely for a meaningful rate, as those of concurrent requests do.
  void add(std::string_view metrics, TimePoint now);
  // True if there were two responses, and the later one is recent.
  bool is_current(TimePoint now) const;

  UsageHistory node;
  std::map<api::NamespacedName, std::map<std::string, UsageHistory>> pods;  // then by container
  std::size_t responses = 0;
  TimePoint received{};  // the last one
};

class UsageCollector {
 public:
  // `registry` and `kubelets` must outlive this object.
  UsageCollector(Env env, registry::Registry& registry, const KubeletClient& kubelets)
      : env_(env), registry_(registry), kubelets_(kubelets) {}

  // NodeMetrics and PodMetrics documents, omitting those without two samples or whose kubelet does
  // not answer. `name` "" for all, `ns` "" for every namespace.
  Task<std::vector<api::Value>> list_node_metrics(std::string name);
  Task<std::vector<api::Value>> list_pod_metrics(std::string ns, std::string name);

 private:
  // Fetches samples until each reachable node has two, of which the later one is recent.
  Task<void> refresh(std::vector<std::string> names);
  // Concurrent requests share one fetch, because each makes the kubelet measure all of its pods.
  Task<void> read(std::string name);
  Task<void> fetch(std::string name);

  struct SharedFetch {
    Mutex mutex;
    bool is_done = false;
    explicit SharedFetch(Executor executor) : mutex(std::move(executor)) {}
  };

  Env env_;
  registry::Registry& registry_;
  const KubeletClient& kubelets_;
  std::map<std::string, KubeletUsage> by_name_;
  std::map<std::string, std::weak_ptr<SharedFetch>> fetches_;  // by node
};

}  // namespace skiff::apiserver
