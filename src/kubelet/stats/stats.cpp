#include "stats/stats.hpp"

#include "node/pressure.hpp"
#include "skiff/wellknown/forwarded_ports.hpp"
#include "stats/process_usage.hpp"

namespace skiff::kubelet {
namespace {

using runtime::ContainerUsage;
using runtime::SandboxStatus;

constexpr Duration kSampleTtl = 10min;  // expiry of unused samples

std::int64_t number(std::uint64_t n) { return static_cast<std::int64_t>(n); }

Value disk_stats(const DiskUsage& disk, std::uint64_t used, const std::string& at) {
  Value out = Value::object({{"time", Value(at)}});
  out.set("availableBytes", number(disk.available));
  out.set("capacityBytes", number(disk.capacity));
  out.set("usedBytes", number(used));
  out.set("inodesFree", number(disk.inodes_free));
  out.set("inodes", number(disk.inodes));
  out.set("inodesUsed", number(disk.inodes - std::min(disk.inodes, disk.inodes_free)));
  return out;
}

Value reference_to(const SandboxStatus& sandbox) {
  return Value::object({{"name", sandbox.config.name},
                        {"namespace", sandbox.config.name_space},
                        {"uid", sandbox.config.uid}});
}

Value interface_stats(const InterfaceUsage& usage) {
  Value out = Value::object({{"name", usage.name}});
  out.set("rxBytes", number(usage.received.bytes));
  out.set("rxErrors", number(usage.received.errors));
  out.set("txBytes", number(usage.sent.bytes));
  out.set("txErrors", number(usage.sent.errors));
  return out;
}

Value network_stats(const std::vector<InterfaceUsage>& interfaces, const std::string& at) {
  Value out = Value::object();
  Value all = Value::array();
  for (const InterfaceUsage& one : interfaces) {
    all.push_back(interface_stats(one));
    if (one.name == "eth0") out = interface_stats(one);
  }
  out.set("time", at);
  out.set("interfaces", std::move(all));
  return out;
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

std::uint64_t StatsProvider::rate_of(const std::string& key, WallTime at,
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

Value StatsProvider::usage_of(const std::string& key, const runtime::Usage& usage) {
  const std::string at = format_time(usage.at);
  Value cpu = Value::object({{"time", Value(at)}});
  cpu.set("usageNanoCores", number(rate_of(key, usage.at, usage.cpu_nanoseconds)));
  cpu.set("usageCoreNanoSeconds", number(usage.cpu_nanoseconds));
  Value memory = Value::object({{"time", Value(at)}});
  if (usage.memory_limit > usage.memory_working_set) {
    memory.set("availableBytes", number(usage.memory_limit - usage.memory_working_set));
  }
  memory.set("usageBytes", number(usage.memory_usage));
  memory.set("workingSetBytes", number(usage.memory_working_set));
  memory.set("rssBytes", number(usage.memory_rss));
  memory.set("pageFaults", number(usage.page_faults));
  memory.set("majorPageFaults", number(usage.major_page_faults));
  Value out = Value::object({{"cpu", std::move(cpu)}});
  out.set("memory", std::move(memory));
  return out;
}

Value StatsProvider::container_stats(const ContainerUsage& usage) {
  Value out = Value::object({{"name", usage.name}});
  const auto status = runtime_.container_status(usage.container_id);
  const WallTime started = status && status->started_at ? *status->started_at : usage.usage.at;
  out.set("startTime", format_time(started));
  Value stats = usage_of(usage.container_id, usage.usage);
  out.set("cpu", stats["cpu"]);
  out.set("memory", stats["memory"]);
  Value files = Value::object({{"time", format_time(usage.usage.at)}});
  files.set("usedBytes", number(usage.writable_layer_bytes));
  out.set("rootfs", std::move(files));
  return out;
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

Value StatsProvider::node_stats(const NodeUsage& usage,
                                const std::optional<runtime::Usage>& node_usage, WallTime at) {
  const std::string now = format_time(at);
  Value out =
      Value::object({{"nodeName", options_.node_name}, {"startTime", format_time(started_at_)}});
  Value memory = Value::object({{"time", Value(now)}});
  memory.set("availableBytes", number(usage.memory_available));
  if (node_usage) {
    Value cpu = Value::object({{"time", Value(now)}});
    cpu.set("usageNanoCores", number(rate_of("", at, node_usage->cpu_nanoseconds)));
    cpu.set("usageCoreNanoSeconds", number(node_usage->cpu_nanoseconds));
    out.set("cpu", std::move(cpu));
    memory.set("usageBytes", number(node_usage->memory_usage));
    memory.set("workingSetBytes", number(node_usage->memory_working_set));
    memory.set("rssBytes", number(node_usage->memory_rss));
  }
  out.set("memory", std::move(memory));
  Value swap = Value::object({{"time", Value(now)}});
  swap.set("swapAvailableBytes", number(usage.swap_total - usage.swap_used));
  swap.set("swapUsageBytes", number(usage.swap_used));
  out.set("swap", std::move(swap));
  Value rlimit = Value::object({{"time", Value(now)}});
  rlimit.set("maxpid", number(usage.max_processes));
  rlimit.set("curproc", number(usage.processes));
  out.set("rlimit", std::move(rlimit));
  return out;
}

Task<Value> StatsProvider::summary(bool only_cpu_and_memory) {
  const auto containers = co_await runtime_.container_stats("");
  auto read_usage = [root = options_.root_dir, images = runtime_.info().image_directory] {
    return measure_signals(root, images);
  };
  const Signals host = co_await env_.blocking->run(std::move(read_usage));
  const auto node_usage = co_await measure_node(host.node);
  const WallTime at = env_.clock->wall();
  std::erase_if(samples_, [&](const auto& s) { return at - s.second.at > kSampleTtl; });
  Value node = node_stats(host.node, node_usage, at);
  if (!only_cpu_and_memory) {
    const std::string now = format_time(at);
    const std::uint64_t used = host.disk.capacity - host.disk.available;
    node.set("fs", disk_stats(host.disk, used, now));
    node.member("runtime").set("imageFs", disk_stats(host.image_disk(), images_.used_bytes(), now));
  }
  std::map<std::string, int> pids = network_processes();
  VolumeManager::UsageByPod claims;
  if (!only_cpu_and_memory) claims = co_await volumes_.usage(pods_());
  Value pods = Value::array();
  for (const SandboxStatus& sandbox : runtime_.list_sandboxes()) {
    if (sandbox.state != runtime::SandboxState::ready) continue;
    Value pod = Value::object({{"podRef", reference_to(sandbox)}});
    pod.set("startTime", format_time(sandbox.created_at));
    Value list = Value::array();
    std::uint64_t written = 0;
    for (const ContainerUsage& c : containers ? *containers : std::vector<ContainerUsage>()) {
      if (c.sandbox_id != sandbox.id) continue;
      list.push_back(container_stats(c));
      written += c.writable_layer_bytes;
    }
    pod.set("containers", std::move(list));
    const std::string id = sandbox.id;
    if (const auto usage = co_await runtime_.sandbox_stats(id)) {
      Value total = usage_of(id, *usage);
      pod.set("cpu", total["cpu"]);
      pod.set("memory", total["memory"]);
      pod.member("process_stats").set("process_count", number(usage->processes));
    }
    if (!only_cpu_and_memory) {
      pod.set("ephemeral-storage", disk_stats(host.disk, written, format_time(at)));
      const auto interfaces = co_await network_usage(pids[id]);
      if (!interfaces.empty()) pod.set("network", network_stats(interfaces, format_time(at)));
      if (const auto found = claims.find(sandbox.config.uid); found != claims.end()) {
        pod.set("volume", volume_stats(sandbox.config.name_space, found->second));
      }
    }
    pods.push_back(std::move(pod));
  }
  Value out = Value::object({{"node", std::move(node)}});
  out.set("pods", std::move(pods));
  co_return out;
}

std::map<std::string, int> StatsProvider::network_processes() const {
  std::map<std::string, int> out;
  for (const runtime::ContainerStatus& c : runtime_.list_containers()) {
    if (c.state == runtime::ContainerState::running) out[c.sandbox_id] = c.pid;
  }
  return out;
}

Task<std::vector<InterfaceUsage>> StatsProvider::network_usage(int pid) {
  auto read = [pid] { return read_network_usage(pid); };
  co_return co_await env_.blocking->run(std::move(read));
}

Value StatsProvider::volume_stats(const std::string& ns,
                                  const std::vector<VolumeManager::ClaimUsage>& claims) const {
  Value out = Value::array();
  for (const VolumeManager::ClaimUsage& claim : claims) {
    Value one = disk_stats(claim.disk, claim.disk.used, format_time(env_.clock->wall()));
    one.set("name", claim.volume);
    one.set("pvcRef", Value::object({{"name", claim.claim}, {"namespace", ns}}));
    out.push_back(std::move(one));
  }
  return out;
}

}  // namespace skiff::kubelet
