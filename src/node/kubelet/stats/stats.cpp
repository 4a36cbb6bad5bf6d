#include "stats/stats.hpp"

#include <unistd.h>

#include "eviction/storage_limits.hpp"

namespace skiff::kubelet {
namespace {

using runtime::ContainerUsage;
using runtime::SandboxStatus;
using runtime::StatsDetail;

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

// For a directory on `disk`.
template <class T>
void set_disk_stats(api::Editor<T> out, const DiskUsage& disk, sys::TreeUsage used, WallTime at) {
  set_disk_stats(out, disk, used.bytes, at);
  out.set_inodes_used(used.files);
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

void set_stall_stats(api::Editor<statsapi::PSIStats> out, const sys::PressureStall& stall) {
  const auto fill = [](auto data, const sys::PressureStall::Waiting& w) {
    data.set_total(w.total).set_avg10(w.avg10).set_avg60(w.avg60).set_avg300(w.avg300);
  };
  fill(out.full(), stall.full);
  fill(out.some(), stall.some);
}

// `T` is NodeStats, PodStats or ContainerStats. `cpu_rate` is in nanoseconds a second.
template <class T>
void set_usage_stats(api::Editor<T> out, const runtime::Usage& usage, std::uint64_t cpu_rate) {
  const std::string at = format_time(usage.at);
  out.cpu().set_time(at).set_usage_nano_cores(cpu_rate);
  out.cpu().set_usage_core_nano_seconds(usage.cpu_nanoseconds);
  out.memory()
      .set_time(at)
      .set_usage_bytes(usage.memory_usage)
      .set_working_set_bytes(usage.memory_working_set)
      .set_rss_bytes(usage.memory_rss)
      .set_page_faults(usage.page_faults)
      .set_major_page_faults(usage.major_page_faults);
  if (usage.memory_limit > usage.memory_working_set)
    out.memory().set_available_bytes(usage.memory_limit - usage.memory_working_set);
  out.swap().set_time(at).set_swap_usage_bytes(usage.memory_swap);
  if (usage.cpu_stall) set_stall_stats(out.cpu().psi(), *usage.cpu_stall);
  if (usage.memory_stall) set_stall_stats(out.memory().psi(), *usage.memory_stall);
  if (usage.io_stall) set_stall_stats(out.io().set_time(at).psi(), *usage.io_stall);
}

void add_memory_usage(runtime::Usage& sum, const runtime::Usage& part) {
  sum.memory_usage += part.memory_usage;
  sum.memory_working_set += part.memory_working_set;
  sum.memory_rss += part.memory_rss;
  sum.memory_swap += part.memory_swap;
  sum.page_faults += part.page_faults;
  sum.major_page_faults += part.major_page_faults;
}

// The containers of `pod` have the sizes of their writable layers already.
void set_file_stats(api::Editor<statsapi::PodStats> pod, PodStorageUsage files, const Signals& host,
                    WallTime at) {
  sys::TreeUsage total{files.total(), files.inodes};
  for (const auto container : pod.containers().items()) {
    const auto layer = container.view().rootfs();
    total.bytes += static_cast<std::uint64_t>(layer.used_bytes());
    total.files += static_cast<std::uint64_t>(layer.inodes_used());
    set_disk_stats(container.logs(), host.log_disk, files.containers[container.view().name()], at);
  }
  set_disk_stats(pod.ephemeral_storage(), host.disk, total, at);
  files.volumes.merge(files.api_volumes);
  for (const auto& [name, used] : files.volumes)
    set_disk_stats(pod.volume().add().set_name(name), host.disk, used, at);
}

}  // namespace

std::uint64_t StatsProvider::update_cpu_rate(const std::string& key, const runtime::Usage& usage) {
  const WallTime at = usage.at;
  const std::uint64_t cpu_nanoseconds = usage.cpu_nanoseconds;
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

std::shared_ptr<StatsProvider::FileSizes> StatsProvider::file_sizes() {
  const TimePoint now = env_.clock->now();
  if (file_sizes_ && now < file_sizes_->expires) return file_sizes_;
  const Duration lifetime = std::min<Duration>(1min, 1s * std::ssize(pods_()));
  return file_sizes_ = std::make_shared<FileSizes>(env_.clock->wall(), now + lifetime);
}

Task<Result<std::vector<ContainerUsage>>> StatsProvider::measure_containers(StatsDetail detail,
                                                                            FileSizes* sizes) {
  using runtime::LayerSizes;
  const bool all = sizes != nullptr && sizes->layers.empty();
  auto containers = co_await runtime_.container_stats(
      "", detail, all ? LayerSizes::measured : LayerSizes::omitted);
  if (!containers || sizes == nullptr) co_return containers;
  for (ContainerUsage& c : *containers) {
    if (all) sizes->layers[c.container_id] = c.writable_layer;
    if (!sizes->layers.contains(c.container_id)) {
      const auto pod =
          co_await runtime_.container_stats(c.sandbox_id, detail, LayerSizes::measured);
      if (!pod) continue;
      for (const ContainerUsage& one : *pod) sizes->layers[one.container_id] = one.writable_layer;
    }
    c.writable_layer = sizes->layers[c.container_id];
  }
  co_return containers;
}

Task<StatsProvider::MeasuredPods> StatsProvider::measure_pods(
    StatsDetail detail, Result<std::vector<ContainerUsage>> containers) {
  std::vector<SandboxStatus> ready = runtime_.list_sandboxes();
  std::erase_if(ready, [](const auto& s) { return s.state != runtime::SandboxState::ready; });
  std::vector<std::string> ids;
  std::ranges::transform(ready, std::back_inserter(ids), &SandboxStatus::id);
  auto usages = co_await runtime_.sandbox_stats(ids, detail);
  MeasuredPods out;
  for (std::size_t i = 0; i < ids.size(); ++i)
    out.emplace(ids[i], MeasuredPod{std::move(ready[i]), std::move(usages[i])});
  if (!containers) co_return out;
  for (ContainerUsage& c : *containers) {
    if (const auto pod = out.find(c.sandbox_id); pod != out.end())
      pod->second.containers.push_back(std::move(c));
  }
  co_return out;
}

void StatsProvider::set_container_stats(api::Editor<statsapi::ContainerStats> out,
                                        const runtime::ContainerUsage& usage) {
  const auto status = runtime_.container_status(usage.container_id);
  const WallTime started = status && status->started_at ? *status->started_at : usage.usage.at;
  out.set_name(usage.name).set_start_time(format_time(started));
  set_usage_stats(out, usage.usage, update_cpu_rate(usage.container_id, usage.usage));
}

Task<std::optional<runtime::Usage>> StatsProvider::measure_node(NodeUsage host,
                                                                const MeasuredPods* pods) {
  runtime::Usage out;
  if (!options_.shares_host) {
    out = runtime::Usage{co_await env_.blocking->run(read_host_counters), {}};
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
  for (const auto& [id, pod] : *pods) {  // without cgroups, their processes were counted
    if (pod.usage) add_memory_usage(out, *pod.usage);
  }
  co_return out;
}

void StatsProvider::set_node_stats(api::Editor<statsapi::NodeStats> out, const NodeUsage& host,
                                   std::optional<runtime::Usage> node_usage, WallTime at) {
  const std::string now = format_time(at);
  out.set_node_name(options_.node_name).set_start_time(format_time(started_at_));
  out.memory().set_time(now).set_available_bytes(host.memory_available);
  if (node_usage) {
    node_usage->at = at;
    set_usage_stats(out, *node_usage, update_cpu_rate("", *node_usage));
  }
  out.swap()
      .set_time(now)
      .set_swap_available_bytes(host.swap_total - host.swap_used)
      .set_swap_usage_bytes(host.swap_used);
  out.rlimit().set_time(now).set_maxpid(host.max_processes).set_curproc(host.processes);
}

Task<Value> StatsProvider::summary(bool only_cpu_and_memory) {
  const auto sizes = only_cpu_and_memory ? nullptr : file_sizes();
  auto containers = co_await measure_containers(StatsDetail::cpu_and_memory, sizes.get());
  const auto detail = only_cpu_and_memory ? StatsDetail::cpu_and_memory : StatsDetail::processes;
  const MeasuredPods pods = co_await measure_pods(detail, std::move(containers));
  // After the pods, whose layers can take seconds to scan: the node's rate needs an exact time.
  const Signals host = co_await measure_signals(env_, &options_, &runtime_);
  const auto node_usage = co_await measure_node(host.node, &pods);
  const WallTime at = env_.clock->wall();
  Document<statsapi::Summary> out;
  set_node_stats(out.edit().node(), host.node, node_usage, at);
  if (!only_cpu_and_memory) {
    const auto interfaces =
        co_await env_.blocking->run([] { return read_network_usage(::getpid()); });
    const auto node = out.edit().node();
    set_network_stats(node.network(), interfaces, at);
    set_disk_stats(node.fs(), host.disk, host.disk.capacity - host.disk.available, at);
    set_disk_stats(node.runtime().image_fs(), host.image_disk, images_.used_bytes(), at);
    set_disk_stats(node.runtime().container_fs(), host.layer_disk, images_.used_bytes(), at);
  }
  const runtime::Usage own{co_await env_.blocking->run(read_own_usage), at};
  const auto process = out.edit().node().system_containers().add().set_name("kubelet");
  set_usage_stats(process.set_start_time(format_time(started_at_)), own,
                  update_cpu_rate("kubelet", own));
  co_await add_pod_stats(&out, &pods, host, sizes.get());
  // Only now do all pods have a recent sample.
  std::erase_if(samples_, [&](const auto& s) { return at - s.second.at > kSampleTtl; });
  co_return std::move(out).release();
}

Task<void> StatsProvider::add_pod_stats(Document<statsapi::Summary>* summary,
                                        const MeasuredPods* pods, Signals host, FileSizes* sizes) {
  Document<statsapi::Summary>& out = *summary;
  const bool only_cpu_and_memory = sizes == nullptr;
  const WallTime at = env_.clock->wall();
  runtime::Usage all_pods{{}, at};
  std::uint64_t pods_rate = 0;
  PodNetworks networks;
  VolumeManager::UsageByPod claims;
  if (!only_cpu_and_memory) {
    networks = co_await measure_pod_networks();
    claims = co_await volumes_.usage(pods_());
  }
  std::map<std::string, PodPtr> specs;
  for (const PodPtr& spec : pods_()) specs[spec->uid()] = spec;
  out.edit().pods().reset();
  for (const auto& [id, measured] : *pods) {
    const SandboxStatus& sandbox = measured.sandbox;
    const auto pod = out.edit().pods().add();
    pod.pod_ref()
        .set_name(sandbox.config.name)
        .set_namespace(sandbox.config.name_space)
        .set_uid(sandbox.config.uid);
    pod.set_start_time(format_time(sandbox.created_at)).containers().reset();
    for (const ContainerUsage& c : measured.containers) {
      const auto container = pod.containers().add();
      set_container_stats(container, c);
      if (only_cpu_and_memory) continue;
      set_disk_stats(container.rootfs(), host.layer_disk, c.writable_layer, sizes->at);
    }
    if (const auto& usage = measured.usage) {
      const std::uint64_t rate = update_cpu_rate(id, *usage);
      set_usage_stats(pod, *usage, rate);
      if (!only_cpu_and_memory) pod.process_stats().set_process_count(usage->processes);
      pods_rate += rate;
      add_memory_usage(all_pods, *usage);
      std::uint64_t& counted = samples_[id].counted;  // a later scrape may have overtaken this one
      if (usage->cpu_nanoseconds > counted)
        pods_cpu_ += usage->cpu_nanoseconds - std::exchange(counted, usage->cpu_nanoseconds);
    }
    if (only_cpu_and_memory) continue;
    if (!networks[id].empty()) set_network_stats(pod.network(), networks[id], at);
    for (const VolumeManager::ClaimUsage& claim : claims[sandbox.config.uid]) {
      const auto volume = pod.volume().add().set_name(claim.volume);
      set_disk_stats(volume, claim.disk, claim.disk.used, at);
      if (claim.claim.empty()) continue;
      volume.pvc_ref().set_name(claim.claim).set_namespace(sandbox.config.name_space);
    }
    const PodPtr spec = specs[sandbox.config.uid];
    if (!spec) continue;
    if (!sizes->pods.contains(id)) {
      // The next request gets the result of a slow scan.
      Result<PodStorageUsage> files = co_await scan_pod_storage(scans_, options_, spec, 2s);
      if (!files) continue;
      sizes->pods[id] = std::move(*files);
    }
    set_file_stats(pod, sizes->pods[id], host, sizes->at);
  }
  all_pods.cpu_nanoseconds = pods_cpu_;
  const auto limit = limits_of_all_pods(options_).memory_limit_bytes;
  all_pods.memory_limit = limit > 0 ? static_cast<std::uint64_t>(limit) : host.node.memory_total;
  const auto system = out.edit().node().system_containers();
  set_usage_stats(system.add().set_name("pods").set_start_time(format_time(started_at_)), all_pods,
                  pods_rate);
}

Task<StatsProvider::PodNetworks> StatsProvider::measure_pod_networks() {
  std::map<std::string, int> pids;  // a process in the network namespace of each sandbox
  for (const runtime::ContainerStatus& c : runtime_.list_containers()) {
    if (c.state == runtime::ContainerState::running) pids[c.sandbox_id] = c.pid;
  }
  co_return co_await env_.blocking->run([&pids] {
    PodNetworks out;
    for (const auto& [sandbox, pid] : pids) out[sandbox] = read_network_usage(pid);
    return out;
  });
}

}  // namespace skiff::kubelet
