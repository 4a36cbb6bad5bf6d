#include "stats/stats.hpp"

#include "eviction/storage_limits.hpp"
#include "node/pressure.hpp"
#include "skiff/api/wellknown/forwarded_ports.hpp"
#include "stats/process_usage.hpp"

namespace skiff::kubelet {
namespace {

using runtime::ContainerUsage;
using runtime::SandboxStatus;

constexpr Duration kSampleTtl = 10min;  // expiry of unused samples

// `T` is FsStats or VolumeStats.
template <class T>
void set_disk_stats(api::Editor<T> out, const DiskUsage& disk, std::uint64_t used, WallTime at) {
  out.set_time(format_time(at))
      .set_available_bytes(disk.available)
      .set_capacity_bytes(disk.capacity)
      .set_used_bytes(used)
      .set_inodes_free(disk.inodes_free)
      .set_inodes(disk.inodes)
      .set_inodes_used(disk.inodes - std::min(disk.inodes, disk.inodes_free));
}

void set_network_stats(api::Editor<statsapi::NetworkStats> out,
                       const std::vector<InterfaceUsage>& interfaces, WallTime at) {
  const auto fill = [](auto stats, const InterfaceUsage& usage) {
    stats.set_name(usage.name)
        .set_rx_bytes(usage.received.bytes)
        .set_rx_errors(usage.received.errors)
        .set_tx_bytes(usage.sent.bytes)
        .set_tx_errors(usage.sent.errors);
  };
  out.set_time(format_time(at));
  for (const InterfaceUsage& usage : interfaces) {
    if (usage.name == "eth0") fill(out, usage);
    fill(out.interfaces().add(), usage);
  }
}

void set_memory_stats(api::Editor<statsapi::MemoryStats> out, const runtime::Usage& usage) {
  out.set_time(format_time(usage.at));
  if (usage.memory_limit > usage.memory_working_set) {
    out.set_available_bytes(usage.memory_limit - usage.memory_working_set);
  }
  out.set_usage_bytes(usage.memory_usage)
      .set_working_set_bytes(usage.memory_working_set)
      .set_rss_bytes(usage.memory_rss)
      .set_page_faults(usage.page_faults)
      .set_major_page_faults(usage.major_page_faults);
}

void set_volume_stats(api::ListEditor<statsapi::VolumeStats> out, const std::string& ns,
                      const std::vector<VolumeManager::ClaimUsage>& claims, WallTime at) {
  out.reset();
  for (const VolumeManager::ClaimUsage& claim : claims) {
    const auto volume = out.add();
    set_disk_stats(volume, claim.disk, claim.disk.used, at);
    volume.set_name(claim.volume).pvc_ref().set_name(claim.claim).set_namespace(ns);
  }
}

}  // namespace

StatsProvider::StatsProvider(Env env, const Options& options, runtime::Runtime& runtime,
                             runtime::ImageService& images, VolumeManager& volumes, ListPods pods)
    : env_(env),
      options_(options),
      runtime_(runtime),
      images_(images),
      volumes_(volumes),
      pods_(std::move(pods)),
      started_at_(env.clock->wall()) {}

std::uint64_t StatsProvider::update_cpu_rate(const std::string& key, WallTime at,
                                             std::uint64_t cpu_nanoseconds) {
  Sample& last = samples_[key];
  const auto elapsed_ms =
      std::chrono::duration_cast<std::chrono::milliseconds>(at - last.at).count();
  const bool comparable = last.at != WallTime{} && cpu_nanoseconds >= last.cpu_nanoseconds;
  if (comparable && elapsed_ms < 1000) return last.rate;  // interval too short
  if (comparable) {
    last.rate =
        (cpu_nanoseconds - last.cpu_nanoseconds) * 1000 / static_cast<std::uint64_t>(elapsed_ms);
  }
  last.at = at;
  last.cpu_nanoseconds = cpu_nanoseconds;
  return last.rate;
}

void StatsProvider::set_cpu_stats(api::Editor<statsapi::CPUStats> out, const std::string& key,
                                  WallTime at, std::uint64_t cpu_nanoseconds) {
  out.set_time(format_time(at))
      .set_usage_nano_cores(update_cpu_rate(key, at, cpu_nanoseconds))
      .set_usage_core_nano_seconds(cpu_nanoseconds);
}

void StatsProvider::set_container_stats(api::Editor<statsapi::ContainerStats> out,
                                        const runtime::ContainerUsage& usage) {
  const auto status = runtime_.container_status(usage.container_id);
  const WallTime started = status && status->started_at ? *status->started_at : usage.usage.at;
  out.set_name(usage.name).set_start_time(format_time(started));
  set_cpu_stats(out.cpu(), usage.container_id, usage.usage.at, usage.usage.cpu_nanoseconds);
  set_memory_stats(out.memory(), usage.usage);
  out.rootfs().set_time(format_time(usage.usage.at)).set_used_bytes(usage.writable_layer_bytes);
}

Task<std::optional<runtime::Usage>> StatsProvider::measure_node(NodeUsage host) {
  runtime::Usage out;
  if (!options_.node_labels.contains(wellknown::kLocalCluster)) {
    out.cpu_nanoseconds = host.cpu_nanoseconds;
    out.memory_usage = host.memory_used;
    out.memory_working_set = host.memory_total - host.memory_available;
    out.memory_rss = host.memory_rss;
    co_return out;
  }
  const auto processes = co_await env_.blocking->run(read_process_usage);
  if (!processes) co_return std::nullopt;
  const std::uint64_t before = std::exchange(process_cpu_, processes->cpu_nanoseconds);
  node_cpu_ += process_cpu_ - std::min(before, process_cpu_);
  out.cpu_nanoseconds = node_cpu_;
  out.memory_usage = out.memory_working_set = processes->memory;
  out.memory_rss = processes->anonymous_memory;
  for (const SandboxStatus& sandbox : runtime_.list_sandboxes()) {
    if (sandbox.state != runtime::SandboxState::ready) continue;
    const std::string id = sandbox.id;
    const auto pod = co_await runtime_.sandbox_stats(id);
    if (!pod) continue;  // without cgroups, its processes were counted
    out.memory_usage += pod->memory_usage;
    out.memory_working_set += pod->memory_working_set;
    out.memory_rss += pod->memory_rss;
  }
  co_return out;
}

void StatsProvider::set_node_stats(api::Editor<statsapi::NodeStats> out, const NodeUsage& host,
                                   const std::optional<runtime::Usage>& node_usage, WallTime at) {
  const std::string now = format_time(at);
  out.set_node_name(options_.node_name).set_start_time(format_time(started_at_));
  out.memory().set_time(now).set_available_bytes(host.memory_available);
  if (node_usage) {
    set_cpu_stats(out.cpu(), "", at, node_usage->cpu_nanoseconds);
    out.memory()
        .set_usage_bytes(node_usage->memory_usage)
        .set_working_set_bytes(node_usage->memory_working_set)
        .set_rss_bytes(node_usage->memory_rss);
  }
  out.swap()
      .set_time(now)
      .set_swap_available_bytes(host.swap_total - host.swap_used)
      .set_swap_usage_bytes(host.swap_used);
  out.rlimit().set_time(now).set_maxpid(host.max_processes).set_curproc(host.processes);
}

Task<Value> StatsProvider::summary(bool only_cpu_and_memory) {
  const auto containers = co_await runtime_.container_stats("");
  const Signals host = co_await env_.blocking->run(
      [root = options_.root_dir, images = runtime_.info().image_directory] {
        return measure_signals(root, images);
      });
  const auto node_usage = co_await measure_node(host.node);
  const WallTime at = env_.clock->wall();
  std::erase_if(samples_, [&](const auto& s) { return at - s.second.at > kSampleTtl; });
  Document<statsapi::Summary> out;
  set_node_stats(out.edit().node(), host.node, node_usage, at);
  if (!only_cpu_and_memory) {
    const auto node = out.edit().node();
    set_disk_stats(node.fs(), host.disk, host.disk.capacity - host.disk.available, at);
    set_disk_stats(node.runtime().image_fs(), host.image_disk(), images_.used_bytes(), at);
  }
  std::map<std::string, int> pids = network_processes();
  VolumeManager::UsageByPod claims;
  if (!only_cpu_and_memory) claims = co_await volumes_.usage(pods_());
  std::map<std::string, PodPtr> specs;
  for (const PodPtr& spec : pods_()) specs[spec->uid()] = spec;
  out.edit().pods().reset();
  for (const SandboxStatus& sandbox : runtime_.list_sandboxes()) {
    if (sandbox.state != runtime::SandboxState::ready) continue;
    const auto pod = out.edit().pods().add();
    pod.pod_ref()
        .set_name(sandbox.config.name)
        .set_namespace(sandbox.config.name_space)
        .set_uid(sandbox.config.uid);
    pod.set_start_time(format_time(sandbox.created_at)).containers().reset();
    std::uint64_t written = 0;
    for (const ContainerUsage& c : containers ? *containers : std::vector<ContainerUsage>()) {
      if (c.sandbox_id != sandbox.id) continue;
      set_container_stats(pod.containers().add(), c);
      written += c.writable_layer_bytes;
    }
    const std::string id = sandbox.id;
    if (const auto usage = co_await runtime_.sandbox_stats(id)) {
      set_cpu_stats(pod.cpu(), id, usage->at, usage->cpu_nanoseconds);
      set_memory_stats(pod.memory(), *usage);
      pod.process_stats().set_process_count(usage->processes);
    }
    if (only_cpu_and_memory) continue;
    const auto interfaces = co_await network_usage(pids[id]);
    if (!interfaces.empty()) set_network_stats(pod.network(), interfaces, at);
    if (const auto found = claims.find(sandbox.config.uid); found != claims.end()) {
      set_volume_stats(pod.volume(), sandbox.config.name_space, found->second, env_.clock->wall());
    }
    const PodPtr spec = specs[sandbox.config.uid];
    if (!spec) continue;
    const Result<PodStorageUsage> files = co_await scan_pod_storage(scans_, options_, spec, 2s);
    if (!files) continue;  // the next request gets the result of a slow scan
    set_disk_stats(pod.ephemeral_storage(), host.disk, written + files->total(), at);
    for (const auto& [name, used] : files->volumes) {
      set_disk_stats(pod.volume().add().set_name(name), host.disk, used, at);
    }
  }
  co_return std::move(out).release();
}

std::map<std::string, int> StatsProvider::network_processes() const {
  std::map<std::string, int> out;
  for (const runtime::ContainerStatus& c : runtime_.list_containers()) {
    if (c.state == runtime::ContainerState::running) out[c.sandbox_id] = c.pid;
  }
  return out;
}

Task<std::vector<InterfaceUsage>> StatsProvider::network_usage(int pid) {
  co_return co_await env_.blocking->run([pid] { return read_network_usage(pid); });
}

}  // namespace skiff::kubelet
