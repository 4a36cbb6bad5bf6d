#include "stats/process_usage.hpp"

#include <unistd.h>

#include <filesystem>

#include "common/node_usage.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubelet {
namespace {

// The sum of utime and stime, and of cutime and cstime if `with_children`.
std::uint64_t cpu_nanoseconds_of(const std::string& directory, bool with_children) {
  const std::string text = files::read_or_empty(directory + "/stat");
  const std::string_view stat = text;  // the command's name may contain any character
  const auto fields = split_nonempty(stat.substr(stat.rfind(')') + 1), " ");
  std::uint64_t ticks = 0;
  for (std::size_t i = 11; i < (with_children ? 15U : 13U) && i < fields.size(); ++i) {
    ticks += parse_integer<std::uint64_t>(fields[i]).value_or(0);
  }
  return ticks * (1'000'000'000 / static_cast<std::uint64_t>(::sysconf(_SC_CLK_TCK)));
}

void add_process_memory(const std::string& directory, ProcessUsage& usage) {
  // Unlike the resident set size, this counts shared pages once, but it needs ptrace access.
  const std::string proportional = files::read_or_empty(directory + "/smaps_rollup");
  if (!proportional.empty()) {
    usage.memory += memory_field(proportional, "Pss:");
    usage.anonymous_memory += memory_field(proportional, "Pss_Anon:");
    return;
  }
  const std::string status = files::read_or_empty(directory + "/status");
  usage.memory += memory_field(status, "VmRSS:");
  usage.anonymous_memory += memory_field(status, "RssAnon:");
}

}  // namespace

sys::CgroupStats read_own_usage() {
  const std::string status = files::read_or_empty("/proc/self/status");
  sys::CgroupStats out;
  out.cpu_nanoseconds = cpu_nanoseconds_of("/proc/self", false);
  out.memory_usage = out.memory_working_set = memory_field(status, "VmRSS:");
  out.memory_rss = memory_field(status, "RssAnon:");
  out.memory_swap = memory_field(status, "VmSwap:");
  return out;
}

sys::CgroupStats read_host_counters() {
  const std::string vmstat = files::read_or_empty("/proc/vmstat");
  sys::CgroupStats out;
  for (std::string_view line : split_nonempty(vmstat, "\n")) {
    const std::string_view name = next_token(line, ' ');
    if (name == "pgfault") out.page_faults = parse_integer<std::uint64_t>(line).value_or(0);
    if (name == "pgmajfault")
      out.major_page_faults = parse_integer<std::uint64_t>(line).value_or(0);
  }
  out.cpu_stall = sys::parse_pressure_stall(files::read_or_empty("/proc/pressure/cpu"));
  out.memory_stall = sys::parse_pressure_stall(files::read_or_empty("/proc/pressure/memory"));
  out.io_stall = sys::parse_pressure_stall(files::read_or_empty("/proc/pressure/io"));
  return out;
}

std::optional<ProcessUsage> read_process_usage() {
  const std::string own_cgroup = files::read_or_empty("/proc/self/cgroup");
  ProcessUsage usage;
  std::error_code ec;
  for (std::filesystem::directory_iterator it("/proc", ec), end; !ec && it != end;
       it.increment(ec)) {
    if (!parse_integer<pid_t>(it->path().filename().string())) continue;
    const std::string directory = it->path();
    usage.cpu_nanoseconds += cpu_nanoseconds_of(directory, true);
    const std::string cgroup = files::read_or_empty(directory + "/cgroup");
    const bool in_pod = cgroup != own_cgroup && cgroup.find("/kubepods/") != std::string::npos;
    if (!in_pod) add_process_memory(directory, usage);
  }
  if (ec || usage.memory == 0) return std::nullopt;
  return usage;
}

}  // namespace skiff::kubelet
