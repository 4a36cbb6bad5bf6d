// The kubelet's Prometheus endpoints. Names and labels match upstream and cAdvisor, because
// dashboards and alerts query them. Everything is read when it is scraped.
#include <fmt/format.h>
#include <unistd.h>

#include "skiff/lib/base/metrics.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "stats/stats.hpp"

namespace skiff::kubelet {
namespace {

using Labels = Exposition::Labels;
using Metric = Exposition::Metric;
using runtime::StatsDetail;

constexpr Metric kContainerCpu{"container_cpu_usage_seconds_total", "CPU time used, in seconds."};
constexpr Metric kWorkingSet{"container_memory_working_set_bytes", "Working set in bytes."};
constexpr Metric kStartTime{"container_start_time_seconds",
                            "Start time in seconds since the Unix epoch."};

double in_seconds(std::uint64_t nanoseconds) { return static_cast<double>(nanoseconds) / 1e9; }
double in_seconds(WallTime t) {
  return std::chrono::duration<double>(t.time_since_epoch()).count();
}

Labels with_label(Labels labels, const char* name, std::string value) {
  labels[name] = std::move(value);
  return labels;
}

Labels pod_labels(const runtime::SandboxConfig& pod) {
  return {{"namespace", pod.name_space}, {"pod", pod.name}};
}

// The pod as a whole has an empty container name, image and ID.
Labels cadvisor_labels(const runtime::SandboxConfig& pod, const std::string& container,
                       const std::string& image, const std::string& id) {
  Labels out = pod_labels(pod);
  out.insert({{"container", container}, {"image", image}, {"name", id}});
  return with_label(std::move(out), "id", "/kubepods/pod" + pod.uid + (id.empty() ? "" : "/" + id));
}

void add_cgroup(Exposition& out, const Labels& labels, const runtime::Usage& u) {
  const auto add = [&](const Metric& metric, auto value) { out.add(metric, labels, value, u.at); };
  out.add(kContainerCpu, with_label(labels, "cpu", "total"), in_seconds(u.cpu_nanoseconds), u.at);
  add(kWorkingSet, u.memory_working_set);
  add({"container_memory_usage_bytes", "Memory usage in bytes."}, u.memory_usage);
  add({"container_memory_rss", "Anonymous memory in bytes."}, u.memory_rss);
  add({"container_memory_cache", "Page cache in bytes."}, u.memory_cache);
  add({"container_memory_swap", "Swap usage in bytes."}, u.memory_swap);
  add({"container_spec_memory_limit_bytes", "Memory limit in bytes."}, u.memory_limit);
  add({"container_oom_events_total", "Number of out-of-memory kills."}, u.oom_kills);
  add({"container_processes", "Number of processes."}, u.processes);
  add({"container_threads", "Number of threads."}, u.threads);
  add({"container_last_seen", "Time of the measurement in Unix seconds."}, in_seconds(u.at));
  if (u.cpu_periods > 0) {
    add({"container_cpu_cfs_periods_total", "Number of CPU limit periods."}, u.cpu_periods);
    add({"container_cpu_cfs_throttled_periods_total", "Number of throttled periods."},
        u.cpu_throttled_periods);
    add({"container_cpu_cfs_throttled_seconds_total", "Time spent throttled, in seconds."},
        in_seconds(u.cpu_throttled_nanoseconds));
  }
  const auto add_stall = [&](const auto& stall, const char* some, const char* full) {
    if (!stall) return;
    add({some, "Seconds in which some tasks waited."},
        static_cast<double>(stall->some.total) / 1e6);
    add({full, "Seconds in which all tasks waited."}, static_cast<double>(stall->full.total) / 1e6);
  };
  add_stall(u.cpu_stall, "container_pressure_cpu_waiting_seconds_total",
            "container_pressure_cpu_stalled_seconds_total");
  add_stall(u.memory_stall, "container_pressure_memory_waiting_seconds_total",
            "container_pressure_memory_stalled_seconds_total");
  add_stall(u.io_stall, "container_pressure_io_waiting_seconds_total",
            "container_pressure_io_stalled_seconds_total");
  for (const auto& [number, io] : u.io) {
    const Labels device = with_label(labels, "device", block_device_name(number));
    out.add({"container_fs_reads_total", "Number of reads."}, device, io.reads, u.at);
    out.add({"container_fs_writes_total", "Number of writes."}, device, io.writes, u.at);
    out.add({"container_fs_reads_bytes_total", "Bytes read."}, device, io.read_bytes, u.at);
    out.add({"container_fs_writes_bytes_total", "Bytes written."}, device, io.written_bytes, u.at);
  }
}

void add_container(Exposition& out, const runtime::SandboxConfig& pod,
                   const runtime::ContainerStatus& status, const runtime::ContainerUsage& c) {
  const Labels labels = cadvisor_labels(pod, c.name, status.config.image, c.container_id);
  add_cgroup(out, labels, c.usage);
  out.add({"container_fs_usage_bytes", "Size of the writable layer in bytes."}, labels,
          c.writable_layer.bytes, c.usage.at);
  if (status.started_at) out.add(kStartTime, labels, in_seconds(*status.started_at));
  const runtime::Resources& resources = status.config.resources;
  out.add({"container_spec_cpu_shares", "CPU shares."}, labels, resources.cpu_shares);
  out.add({"container_spec_cpu_period", "CPU limit period in microseconds."}, labels,
          resources.cpu_period_us);
  if (resources.cpu_quota_us <= 0) return;
  out.add({"container_spec_cpu_quota", "CPU time per period in microseconds."}, labels,
          resources.cpu_quota_us);
}

void add_interface(Exposition& out, const Labels& pod, const InterfaceUsage& u) {
  const Labels labels = with_label(pod, "interface", u.name);
  const auto add = [&](const char* name, const char* help, std::uint64_t value) {
    out.add({name, help}, labels, value);
  };
  add("container_network_receive_bytes_total", "Bytes received.", u.received.bytes);
  add("container_network_receive_packets_total", "Packets received.", u.received.packets);
  add("container_network_receive_errors_total", "Receive errors.", u.received.errors);
  add("container_network_receive_packets_dropped_total", "Incoming packets dropped.",
      u.received.dropped);
  add("container_network_transmit_bytes_total", "Bytes sent.", u.sent.bytes);
  add("container_network_transmit_packets_total", "Packets sent.", u.sent.packets);
  add("container_network_transmit_errors_total", "Transmit errors.", u.sent.errors);
  add("container_network_transmit_packets_dropped_total", "Outgoing packets dropped.",
      u.sent.dropped);
}

void add_claim(Exposition& out, const Labels& labels, const DiskUsage& disk) {
  const auto add = [&](const char* name, const char* help, std::uint64_t value) {
    out.add({name, help}, labels, value);
  };
  add("kubelet_volume_stats_capacity_bytes", "Size of the volume in bytes.", disk.capacity);
  add("kubelet_volume_stats_available_bytes", "Free bytes in the volume.", disk.available);
  add("kubelet_volume_stats_used_bytes", "Used bytes in the volume.", disk.used);
  add("kubelet_volume_stats_inodes", "Number of inodes in the volume.", disk.inodes);
  add("kubelet_volume_stats_inodes_free", "Free inodes in the volume.", disk.inodes_free);
  add("kubelet_volume_stats_inodes_used", "Used inodes in the volume.",
      disk.inodes - std::min(disk.inodes, disk.inodes_free));
}

void add_expiry(Exposition& out, const char* name, const http::TlsIdentity& identity,
                WallTime now) {
  const auto certificate = pki::Certificate::from_pem(identity.certificate_pem);
  if (!certificate) return;
  out.add({name, "Seconds until the certificate expires."}, {},
          in_seconds(certificate->not_after()) - in_seconds(now));
}

}  // namespace

Task<std::string> StatsProvider::resource_metrics() {
  Exposition out;
  auto containers = co_await measure_containers(StatsDetail::cpu_and_memory, nullptr);
  const bool failed = !containers;
  const MeasuredPods pods =
      co_await measure_pods(StatsDetail::cpu_and_memory, std::move(containers));
  for (const auto& [id, pod] : pods) {
    for (const runtime::ContainerUsage& c : pod.containers) {
      const Labels labels = with_label(pod_labels(pod.sandbox.config), "container", c.name);
      out.add(kContainerCpu, labels, in_seconds(c.usage.cpu_nanoseconds), c.usage.at);
      out.add(kWorkingSet, labels, c.usage.memory_working_set, c.usage.at);
      const auto status = runtime_.container_status(c.container_id);
      if (status && status->started_at) {
        out.add(kStartTime, labels, in_seconds(*status->started_at), c.usage.at);
      }
    }
    const auto& usage = pod.usage;
    if (!usage) continue;
    out.add({"pod_cpu_usage_seconds_total", "CPU time used by the pod, in seconds."},
            pod_labels(pod.sandbox.config), in_seconds(usage->cpu_nanoseconds), usage->at);
    out.add({"pod_memory_working_set_bytes", "Working set of the pod in bytes."},
            pod_labels(pod.sandbox.config), usage->memory_working_set, usage->at);
  }
  const NodeUsage host = co_await env_.blocking->run(read_node_usage);
  if (const auto node = co_await measure_node(host, &pods)) {
    const WallTime now = env_.clock->wall();
    out.add({"node_cpu_usage_seconds_total", "CPU time used by the node, in seconds."}, {},
            in_seconds(node->cpu_nanoseconds), now);
    out.add({"node_memory_working_set_bytes", "Working set of the node in bytes."}, {},
            node->memory_working_set, now);
  }
  out.add({"resource_scrape_error", "1 if container statistics could not be read, else 0."}, {},
          failed ? 1 : 0);
  co_return out.text();
}

Task<std::string> StatsProvider::cadvisor_metrics() {
  Exposition out;
  const auto sizes = file_sizes();
  auto containers = co_await measure_containers(StatsDetail::all, sizes.get());
  const MeasuredPods pods = co_await measure_pods(StatsDetail::all, std::move(containers));
  PodNetworks networks = co_await measure_pod_networks();
  for (const auto& [id, pod] : pods) {
    if (pod.usage) add_cgroup(out, cadvisor_labels(pod.sandbox.config, "", "", ""), *pod.usage);
    // cAdvisor attributes the network to the pause container, and queries select it by image.
    for (const InterfaceUsage& interface : networks[id]) {
      add_interface(out, cadvisor_labels(pod.sandbox.config, "", "pause", id), interface);
    }
    for (const runtime::ContainerUsage& c : pod.containers) {
      if (const auto status = runtime_.container_status(c.container_id))
        add_container(out, pod.sandbox.config, *status, c);
    }
  }
  const NodeUsage node = co_await env_.blocking->run(read_node_usage);
  out.add({"machine_memory_bytes", "Installed memory in bytes."}, {}, node.memory_total);
  out.add({"machine_cpu_cores", "Number of logical CPUs."}, {}, ::sysconf(_SC_NPROCESSORS_ONLN));
  co_return out.text();
}

Task<std::string> StatsProvider::kubelet_metrics() {
  Exposition out;
  out.add({"kubelet_node_name", "Constant 1, labeled with the node's name."},
          {{"node", options_.node_name}}, 1);
  out.add({"kubelet_running_pods", "Number of pods with a running sandbox."}, {},
          std::ranges::count(runtime_.list_sandboxes(), runtime::SandboxState::ready,
                             &runtime::SandboxStatus::state));
  std::map<std::string, double> states{{"running", 0}};
  for (const runtime::ContainerStatus& c : runtime_.list_containers()) {
    using enum runtime::ContainerState;
    ++states[c.state == running ? "running" : c.state == exited ? "exited" : "created"];
  }
  for (const auto& [state, count] : states) {
    out.add({"kubelet_running_containers", "Number of containers by state."},
            {{"container_state", state}}, count);
  }
  add_expiry(out, "kubelet_certificate_manager_server_ttl_seconds", options_.tls.identity,
             env_.clock->wall());
  add_expiry(out, "kubelet_certificate_manager_client_ttl_seconds", options_.client_identity,
             env_.clock->wall());
  std::set<Labels> seen;  // pods can share a claim
  std::size_t desired = 0;
  std::size_t actual = 0;
  const std::vector<PodPtr> all_pods = pods_();
  VolumeManager::UsageByPod claims = co_await volumes_.usage(all_pods);
  for (const PodPtr& pod : all_pods) {
    if (api::is_pod_terminal(*pod)) continue;
    const VolumeUse use(*pod);
    desired += use.mounts.size() + use.devices.size();
    actual += volumes_.count_set_up(pod->uid());
    for (const VolumeManager::ClaimUsage& claim : claims[pod->uid()]) {
      const Labels labels{{"namespace", pod->ns()}, {"persistentvolumeclaim", claim.claim}};
      if (!claim.claim.empty() && seen.insert(labels).second) add_claim(out, labels, claim.disk);
    }
  }
  const Metric volumes{"volume_manager_total_volumes", "Number of pod volumes."};
  out.add(volumes, {{"state", "desired_state_of_world"}}, desired);
  out.add(volumes, {{"state", "actual_state_of_world"}}, actual);
  co_return out.text();
}

void Exposition::add(const Metric& metric, const Labels& labels, double value,
                     std::optional<WallTime> at) {
  const std::string_view name = metric.name;
  std::string& out = families_[name];
  if (out.empty()) {
    out = fmt::format("# HELP {0} {1}\n# TYPE {0} {2}\n", name, metric.help,
                      name.ends_with("_total") ? "counter" : "gauge");
  }
  out += name;
  char separator = '{';
  for (const auto& [label, text] : labels) {
    out += std::exchange(separator, ',');
    metrics::append_label(out, label, text);
  }
  out += fmt::format("{} {}", labels.empty() ? "" : "}", value);
  if (at) out += fmt::format(" {}", at->time_since_epoch() / 1ms);
  out += '\n';
}

std::string Exposition::text() const {
  std::string out;
  for (const auto& [name, family] : families_) out += family;
  return out;
}

}  // namespace skiff::kubelet
