#include "stats/stats.hpp"

#include <fmt/format.h>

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
  return out;
}

Value reference_to(const SandboxStatus& sandbox) {
  return Value::object({{"name", sandbox.config.name},
                        {"namespace", sandbox.config.name_space},
                        {"uid", sandbox.config.uid}});
}

double seconds(std::uint64_t nanoseconds) { return static_cast<double>(nanoseconds) / 1e9; }

std::int64_t milliseconds(WallTime t) {
  return std::chrono::duration_cast<std::chrono::milliseconds>(t.time_since_epoch()).count();
}

// One metric with all its series.
class Family {
 public:
  Family(const char* name, const char* type, const char* help)
      : name_(name),
        text_(fmt::format("# HELP {} [STABLE] {}\n# TYPE {} {}\n", name, help, name, type)) {}
  void add(const std::string& labels, double value, WallTime at) {
    text_ += fmt::format("{}{} {} {}\n", name_, labels, value, milliseconds(at));
  }
  void add(double value) { text_ += fmt::format("{} {}\n", name_, value); }
  const std::string& text() const noexcept { return text_; }

 private:
  std::string name_;
  std::string text_;
};

}  // namespace

StatsProvider::StatsProvider(Env env, const Options& options, runtime::Runtime& runtime,
                             runtime::ImageStore& images)
    : env_(env), options_(options), runtime_(runtime), images_(images), began_(env.clock->wall()) {}

std::uint64_t StatsProvider::rate_of(const std::string& key, WallTime at,
                                     std::uint64_t cpu_nanoseconds) {
  Sample& last = samples_[key];
  const auto passed = std::chrono::duration_cast<std::chrono::milliseconds>(at - last.at).count();
  const bool comparable = last.at != WallTime{} && cpu_nanoseconds >= last.cpu_nanoseconds;
  if (comparable && passed < 1000) return last.rate;  // interval too short
  if (comparable) {
    last.rate =
        (cpu_nanoseconds - last.cpu_nanoseconds) * 1000 / static_cast<std::uint64_t>(passed);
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
  Value figures = usage_of(usage.container_id, usage.usage);
  out.set("cpu", figures["cpu"]);
  out.set("memory", figures["memory"]);
  Value files = Value::object({{"time", format_time(usage.usage.at)}});
  files.set("usedBytes", number(usage.writable_layer_bytes));
  out.set("rootfs", std::move(files));
  return out;
}

Value StatsProvider::node_stats(const NodeUsage& usage, WallTime at) {
  const std::string now = format_time(at);
  Value out = Value::object({{"nodeName", options_.node_name}, {"startTime", format_time(began_)}});
  Value cpu = Value::object({{"time", Value(now)}});
  cpu.set("usageNanoCores", number(rate_of("", at, usage.cpu_nanoseconds)));
  cpu.set("usageCoreNanoSeconds", number(usage.cpu_nanoseconds));
  out.set("cpu", std::move(cpu));
  Value memory = Value::object({{"time", Value(now)}});
  memory.set("availableBytes", number(usage.memory_available));
  memory.set("usageBytes", number(usage.memory_used));
  memory.set("workingSetBytes", number(usage.memory_total - usage.memory_available));
  memory.set("rssBytes", number(usage.memory_rss));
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
  struct Seen {
    NodeUsage node;
    DiskUsage disk;
  };
  auto read_usage = [root = options_.root_dir] {
    return Seen{read_node_usage(), read_disk_usage(root)};
  };
  const Seen seen = co_await env_.blocking->run(std::move(read_usage));
  const WallTime at = env_.clock->wall();
  std::erase_if(samples_, [&](const auto& s) { return at - s.second.at > kSampleTtl; });
  Value node = node_stats(seen.node, at);
  if (!only_cpu_and_memory) {
    const std::string now = format_time(at);
    const std::uint64_t used = seen.disk.capacity - seen.disk.available;
    node.set("fs", disk_stats(seen.disk, used, now));
    node.member("runtime").set("imageFs", disk_stats(seen.disk, images_.used_bytes(), now));
  }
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
      pod.set("ephemeral-storage", disk_stats(seen.disk, written, format_time(at)));
    }
    pods.push_back(std::move(pod));
  }
  Value out = Value::object({{"node", std::move(node)}});
  out.set("pods", std::move(pods));
  co_return out;
}

Task<std::string> StatsProvider::resource_metrics() {
  Family container_cpu("container_cpu_usage_seconds_total", "counter",
                       "Cumulative cpu time consumed by the container in core-seconds");
  Family container_memory("container_memory_working_set_bytes", "gauge",
                          "Current working set of the container in bytes");
  Family container_start("container_start_time_seconds", "gauge",
                         "Start time of the container since unix epoch in seconds");
  Family pod_cpu("pod_cpu_usage_seconds_total", "counter",
                 "Cumulative cpu time consumed by the pod in core-seconds");
  Family pod_memory("pod_memory_working_set_bytes", "gauge",
                    "Current working set of the pod in bytes");
  Family node_cpu("node_cpu_usage_seconds_total", "counter",
                  "Cumulative cpu time consumed by the node in core-seconds");
  Family node_memory("node_memory_working_set_bytes", "gauge",
                     "Current working set of the node in bytes");
  Family failure("resource_scrape_error", "gauge",
                 "1 if there was an error while getting container metrics, 0 otherwise");
  const auto containers = co_await runtime_.container_stats("");
  std::map<std::string, std::string> pods;  // labels by sandbox
  for (const SandboxStatus& sandbox : runtime_.list_sandboxes()) {
    if (sandbox.state != runtime::SandboxState::ready) continue;
    const std::string labels =
        fmt::format("namespace=\"{}\",pod=\"{}\"", sandbox.config.name_space, sandbox.config.name);
    pods[sandbox.id] = labels;
    const std::string id = sandbox.id;
    const auto usage = co_await runtime_.sandbox_stats(id);
    if (!usage) continue;
    pod_cpu.add("{" + labels + "}", seconds(usage->cpu_nanoseconds), usage->at);
    pod_memory.add("{" + labels + "}", static_cast<double>(usage->memory_working_set), usage->at);
  }
  for (const ContainerUsage& c : containers ? *containers : std::vector<ContainerUsage>()) {
    const std::string labels = fmt::format("{{container=\"{}\",{}}}", c.name, pods[c.sandbox_id]);
    container_cpu.add(labels, seconds(c.usage.cpu_nanoseconds), c.usage.at);
    container_memory.add(labels, static_cast<double>(c.usage.memory_working_set), c.usage.at);
    const auto status = runtime_.container_status(c.container_id);
    if (status && status->started_at) {
      container_start.add(labels, static_cast<double>(milliseconds(*status->started_at)) / 1000,
                          c.usage.at);
    }
  }
  const NodeUsage node = co_await env_.blocking->run(read_node_usage);
  const WallTime now = env_.clock->wall();
  node_cpu.add("", seconds(node.cpu_nanoseconds), now);
  node_memory.add("", static_cast<double>(node.memory_total - node.memory_available), now);
  failure.add(containers ? 0 : 1);
  std::string out;
  for (const Family* f : {&container_cpu, &container_memory, &container_start, &node_cpu,
                          &node_memory, &pod_cpu, &pod_memory, &failure}) {
    out += f->text();
  }
  co_return out;
}

Task<std::string> StatsProvider::cadvisor_metrics() {
  Family cpu("container_cpu_usage_seconds_total", "counter",
             "Cumulative cpu time consumed in seconds.");
  Family usage("container_memory_usage_bytes", "gauge", "Current memory usage in bytes.");
  Family working("container_memory_working_set_bytes", "gauge", "Current working set in bytes.");
  Family rss("container_memory_rss", "gauge", "Size of RSS in bytes.");
  Family limit("container_spec_memory_limit_bytes", "gauge", "Memory limit for the container.");
  Family processes("container_processes", "gauge", "Number of processes running in the container.");
  Family files("container_fs_usage_bytes", "gauge",
               "Bytes that the container has written to its disk.");
  Family start("container_start_time_seconds", "gauge", "Start time since unix epoch in seconds.");
  const auto add = [&](const std::string& labels, const runtime::Usage& u) {
    cpu.add("{cpu=\"total\"," + labels.substr(1), seconds(u.cpu_nanoseconds), u.at);
    usage.add(labels, static_cast<double>(u.memory_usage), u.at);
    working.add(labels, static_cast<double>(u.memory_working_set), u.at);
    rss.add(labels, static_cast<double>(u.memory_rss), u.at);
    limit.add(labels, static_cast<double>(u.memory_limit), u.at);
    processes.add(labels, static_cast<double>(u.processes), u.at);
  };
  const auto label = [](const char* container, const std::string& id, const std::string& image,
                        const runtime::SandboxConfig& pod) {
    return fmt::format(
        "{{container=\"{}\",id=\"{}\",image=\"{}\",name=\"{}\",namespace=\"{}\",pod=\"{}\"}}",
        container, "/" + pod.uid + "/" + id, image, id, pod.name_space, pod.name);
  };
  const auto containers = co_await runtime_.container_stats("");
  std::map<std::string, runtime::SandboxConfig> pods;
  for (const SandboxStatus& sandbox : runtime_.list_sandboxes()) {
    if (sandbox.state != runtime::SandboxState::ready) continue;
    pods[sandbox.id] = sandbox.config;
    const std::string id = sandbox.id;
    // The pod as a whole has no container's name, as cAdvisor has it.
    if (const auto u = co_await runtime_.sandbox_stats(id)) {
      add(label("", "", "", sandbox.config), *u);
    }
  }
  for (const ContainerUsage& c : containers ? *containers : std::vector<ContainerUsage>()) {
    const auto status = runtime_.container_status(c.container_id);
    if (!status || !pods.contains(c.sandbox_id)) continue;
    const std::string labels =
        label(c.name.c_str(), c.container_id, status->config.image, pods[c.sandbox_id]);
    add(labels, c.usage);
    files.add(labels, static_cast<double>(c.writable_layer_bytes), c.usage.at);
    if (status->started_at) {
      start.add(labels, static_cast<double>(milliseconds(*status->started_at)) / 1000, c.usage.at);
    }
  }
  const NodeUsage node = co_await env_.blocking->run(read_node_usage);
  Family memory("machine_memory_bytes", "gauge", "Amount of memory installed on the machine.");
  memory.add(static_cast<double>(node.memory_total));
  std::string out;
  for (const Family* f :
       {&cpu, &usage, &working, &rss, &limit, &processes, &files, &start, &memory}) {
    out += f->text();
  }
  co_return out;
}

}  // namespace skiff::kubelet
