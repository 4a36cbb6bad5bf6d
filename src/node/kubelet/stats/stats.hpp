// The Summary API (k8s.io/kubelet/pkg/apis/stats/v1alpha1) and the metrics endpoints, used by
// monitoring, `kubectl top` and autoscalers.
#pragma once

#include <concepts>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/api_types.hpp"
#include "common/node_usage.hpp"
#include "eviction/storage_limits.hpp"
#include "node/pressure.hpp"
#include "skiff/api/editors/kubeletstats.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/node/kubelet/kubelet.hpp"
#include "volumes/volumes.hpp"

namespace skiff::kubelet {

// Writes metrics that are computed for one scrape, in the Prometheus text format.
class Exposition {
 public:
  struct Metric {
    const char* name;  // a counter if it ends in _total, else a gauge
    const char* help;
  };
  using Labels = std::map<std::string, std::string>;

  // `at` is when the value was measured, if that was not at the time of the scrape.
  void add(const Metric& metric, const Labels& labels, double value,
           std::optional<WallTime> at = std::nullopt);
  void add(const Metric& metric, const Labels& labels, std::integral auto value,
           std::optional<WallTime> at = std::nullopt) {
    add(metric, labels, static_cast<double>(value), at);
  }
  std::string text() const;

 private:
  std::map<std::string_view, std::string> families_;
};

namespace statsapi = api::kubeletstatsv1alpha1;

class StatsProvider {
 public:
  using ListPods = std::function<std::vector<PodPtr>()>;
  // All references outlive this.
  StatsProvider(Env env, const Options& options, runtime::Runtime& runtime,
                runtime::ImageService& images, VolumeManager& volumes, ListPods pods)
      : env_(env),
        options_(options),
        runtime_(runtime),
        images_(images),
        volumes_(volumes),
        pods_(std::move(pods)),
        started_at_(env.clock->wall()) {}

  // `only_cpu_and_memory`: without file systems, which take longer to measure.
  Task<Value> summary(bool only_cpu_and_memory);
  // /metrics/resource, in the Prometheus text format.
  Task<std::string> resource_metrics();
  // /metrics/cadvisor: the series that dashboards and the Prometheus operator's rules read.
  Task<std::string> cadvisor_metrics();
  // The kubelet's gauges: running pods, volume usage, certificate expiry.
  Task<std::string> kubelet_metrics();

 private:
  struct Sample {
    WallTime at{};
    std::uint64_t cpu_nanoseconds = 0;
    std::uint64_t rate = 0;     // nanoseconds a second, as last measured
    std::uint64_t counted = 0;  // a sandbox's share of pods_cpu_
  };
  // Walking the pods' files costs more than the rest of a scrape. As upstream, their sizes are up
  // to a minute old.
  struct FileSizes {
    WallTime at{};
    TimePoint expires{};
    std::map<std::string, sys::TreeUsage> layers;  // by container
    std::map<std::string, PodStorageUsage> pods;   // by sandbox
  };
  // Returns those that have not expired. A scrape adds what it misses.
  std::shared_ptr<FileSizes> file_sizes();
  // The running containers. Without `sizes`, those of their writable layers are 0.
  Task<Result<std::vector<runtime::ContainerUsage>>> measure_containers(runtime::StatsDetail detail,
                                                                        FileSizes* sizes);
  struct MeasuredPod {
    runtime::SandboxStatus sandbox;
    Result<runtime::Usage> usage;
    std::vector<runtime::ContainerUsage> containers{};  // the running ones
  };
  using MeasuredPods = std::map<std::string, MeasuredPod>;  // by sandbox
  // Measures the ready sandboxes, and gives each its share of `containers`. Those are measured
  // first, so that no container has used more CPU time than its pod.
  Task<MeasuredPods> measure_pods(runtime::StatsDetail detail,
                                  Result<std::vector<runtime::ContainerUsage>> containers);
  // Returns the CPU usage rate since the previous sample of `key`.
  std::uint64_t update_cpu_rate(const std::string& key, const runtime::Usage& usage);
  // Also adds their sum, as the system container "pods". Without `sizes`, it adds only CPU and
  // memory.
  Task<void> add_pod_stats(Document<statsapi::Summary>* summary, const MeasuredPods* pods,
                           Signals host, FileSizes* sizes);
  // The node's CPU and memory usage. It is that of `host`, except with Options::shares_host.
  // Empty if unknown.
  Task<std::optional<runtime::Usage>> measure_node(NodeUsage host, const MeasuredPods* pods);
  void set_node_stats(api::Editor<statsapi::NodeStats> out, const NodeUsage& host,
                      std::optional<runtime::Usage> node_usage, WallTime at);
  void set_container_stats(api::Editor<statsapi::ContainerStats> out,
                           const runtime::ContainerUsage& usage);
  // By sandbox, for those that have a running container.
  using PodNetworks = std::map<std::string, std::vector<InterfaceUsage>>;
  Task<PodNetworks> measure_pod_networks();

  Env env_;
  const Options& options_;
  runtime::Runtime& runtime_;
  runtime::ImageService& images_;
  VolumeManager& volumes_;
  ListPods pods_;
  IsolatedCalls scans_{env_, kVolumeResultRetention};
  std::shared_ptr<FileSizes> file_sizes_;
  WallTime started_at_;
  std::uint64_t process_cpu_ = 0;          // nanoseconds, as last read from the node's processes
  std::uint64_t node_cpu_ = 0;             // the sum of its increases
  std::uint64_t pods_cpu_ = 0;             // nanoseconds of all pods, including ended ones
  std::map<std::string, Sample> samples_;  // by container, sandbox, "": the node
};

}  // namespace skiff::kubelet
