// cgroup resource limits, device rules and statistics.
#include <fcntl.h>
#include <linux/bpf.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>
#include <cmath>
#include <cstdlib>

#include "cgroup/impl.hpp"
#include "run_in_child.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/users.hpp"

namespace skiff::sys {
namespace {

bool is_for_container(const CgroupLimits& limits) {
  return limits.level == CgroupLimits::Level::container;
}

// Maps [2, 262144] onto [1, 10000]. The kubelet does so linearly for pods (KEP-2254). For
// containers, runc 1.3.2 and later use a parabola in logarithmic scale that maps 1024 to 100.
std::uint64_t cpu_weight(const CgroupLimits& limits) {
  const auto shares = std::clamp<std::uint64_t>(limits.cpu_shares, 2, 262'144);
  if (!is_for_container(limits)) return 1 + ((shares - 2) * 9999) / 262'142;
  const double bits = std::log2(static_cast<double>(shares));
  return static_cast<std::uint64_t>(std::ceil(std::pow(10.0, (bits - 1) * (bits + 126) / 612)));
}

std::string number_or_max(std::int64_t n) { return n < 0 ? "max" : fmt::to_string(n); }

std::uint64_t to_u64(std::string_view text) {
  std::uint64_t value = 0;
  std::from_chars(text.data(), text.data() + text.size(), value);
  return value;
}

// Reads lines such as "8:0 rbytes=1 wbytes=2 rios=3 wios=4" (io.stat, cgroup v2).
void parse_io_stat(std::string_view text, CgroupStats& stats) {
  for (std::string_view line : split_nonempty(text, "\n")) {
    CgroupStats::Io& io = stats.io[std::string(next_token(line, ' '))];
    for (std::string_view field : split_nonempty(line, " ")) {
      const std::string_view name = next_token(field, '=');
      if (name == "rbytes") io.read_bytes = to_u64(field);
      if (name == "wbytes") io.written_bytes = to_u64(field);
      if (name == "rios") io.reads = to_u64(field);
      if (name == "wios") io.writes = to_u64(field);
    }
  }
}

// Reads lines such as "8:0 Read 4096" (blkio.throttle.*, cgroup v1).
void parse_blkio(std::string_view text, bool bytes, CgroupStats& stats) {
  for (std::string_view line : split_nonempty(text, "\n")) {
    const std::string device(next_token(line, ' '));
    const std::string_view operation = next_token(line, ' ');
    if (operation != "Read" && operation != "Write") continue;
    CgroupStats::Io& io = stats.io[device];
    if (operation == "Read") (bytes ? io.read_bytes : io.reads) = to_u64(line);
    if (operation == "Write") (bytes ? io.written_bytes : io.writes) = to_u64(line);
  }
}

// The number after `key ` at the start of a line.
std::uint64_t keyed_value(std::string_view text, std::string_view key) {
  while (!text.empty()) {
    std::string_view line = next_token(text, '\n');
    if (next_token(line, ' ') == key) return to_u64(line);
  }
  return 0;
}

}  // namespace

Result<void> CgroupsImpl::set_cpu(const std::string& dir, bool unified,
                                  const CgroupLimits& limits) {
  std::string period = fmt::to_string(limits.cpu_period_us ? limits.cpu_period_us : 100'000);
  if (unified) {
    if (limits.cpu_shares) {
      SKIFF_CHECK(write(dir + "/cpu.weight", fmt::to_string(cpu_weight(limits))));
    }
    if (limits.cpu_quota_us) {
      SKIFF_CHECK(write(dir + "/cpu.max", number_or_max(limits.cpu_quota_us) + " " + period));
    }
    return {};
  }
  if (limits.cpu_shares) {
    SKIFF_CHECK(write(dir + "/cpu.shares", fmt::to_string(limits.cpu_shares)));
  }
  if (limits.cpu_quota_us) {
    // Skip writing the default period of 100 ms, because the write is expensive.
    if (period != "100000") SKIFF_CHECK(write(dir + "/cpu.cfs_period_us", period));
    SKIFF_CHECK(write(dir + "/cpu.cfs_quota_us", fmt::to_string(limits.cpu_quota_us)));
  }
  return {};
}

// Memory and swap together have a limit too, where swap is accounted; it is never below the memory
// limit, so the order depends on the direction.
Result<void> CgroupsImpl::set_memory_v1(const std::string& dir, std::int64_t bytes) {
  std::string value = fmt::to_string(bytes);
  std::string memory = dir + "/memory.limit_in_bytes";
  std::string memsw = dir + "/memory.memsw.limit_in_bytes";
  int r = system_.write_file(memory.c_str(), value);
  if (r == -EINVAL) {
    system_.write_file(memsw.c_str(), value);
    r = system_.write_file(memory.c_str(), value);
  }
  if (r == -EBUSY) {
    return Error{Code::conflict, "the memory in use is above the new limit of " + value + " bytes"};
  }
  if (r < 0) return errno_error(-r, "failed to write " + value + " to " + memory);
  r = system_.write_file(memsw.c_str(), value);
  if (r < 0 && r != -ENOENT && r != -EOPNOTSUPP) {
    return errno_error(-r, "failed to write " + value + " to " + memsw);
  }
  return {};
}

Result<void> CgroupsImpl::set_memory_v2(const std::string& dir, const CgroupLimits& limits) {
  if (limits.memory_bytes) {
    SKIFF_CHECK(write(dir + "/memory.max", number_or_max(limits.memory_bytes)));
  }
  // Upstream's NoSwap also covers containers without a limit. A kernel without swap lacks the file.
  const bool no_swap = is_for_container(limits) || limits.memory_bytes > 0;
  if (no_swap || limits.memory_bytes < 0) {
    system_.write_file((dir + "/memory.swap.max").c_str(), no_swap ? "0" : "max");
  }
  if (is_for_container(limits)) SKIFF_CHECK(write(dir + "/memory.oom.group", "1"));
  return {};
}

std::map<std::int64_t, std::int64_t> huge_pages(System& system) {
  std::map<std::int64_t, std::int64_t> out;
  const std::string directory = "/sys/kernel/mm/hugepages/";
  std::vector<std::string> names;  // "hugepages-2048kB"
  system.list_directory(directory.c_str(), names, true);
  for (const std::string& name : names) {
    std::string count;
    system.read_file((directory + name + "/nr_hugepages").c_str(), count);
    const std::uint64_t page = 1024 * to_u64(name.substr(name.find('-') + 1));
    out.emplace(page, page * to_u64(count));
  }
  return out;
}

// Service managers do not delegate hugetlb, so on cgroup v2 it may be impossible to enable it.
Result<void> CgroupsImpl::set_huge_pages(const std::string& group, const CgroupLimits& limits) {
  auto sizes = huge_pages(system_);
  std::erase_if(sizes, [](const auto& size) { return size.second == 0; });
  if (sizes.empty()) return {};
  std::optional<std::string> dir = path_of("hugetlb", group);
  if (layout_.unified()) {
    CgroupLayout::Hierarchy wanted = layout_.hierarchies.front();
    wanted.controllers = {"hugetlb"};
    if (enable_in_ancestors(wanted, path(0, group))) dir = path(0, group);
  }
  if (!dir) return {};
  for (const auto& [page, total_bytes] : sizes) {
    const unsigned shift = page >= 1 << 30 ? 30 : page >= 1 << 20 ? 20 : 10;
    const std::string file =
        fmt::format("{}/hugetlb.{}{}B", *dir, page >> shift, "KMG"[shift / 10 - 1]);
    const char* limit = layout_.unified() ? ".max" : ".limit_in_bytes";
    const auto page_limit = limits.huge_pages.find(page);
    const std::string bytes =
        fmt::to_string(page_limit != limits.huge_pages.end() ? page_limit->second : 0);
    SKIFF_CHECK(write(file + limit, bytes));
    // So that mmap fails, and not the first touch with SIGBUS. Since Linux 5.7.
    system_.write_file((file + ".rsvd" + limit).c_str(), bytes);
  }
  return {};
}

Result<void> CgroupsImpl::set_limits(const std::string& group, const CgroupLimits& limits) {
  if (auto dir = path_of("cpu", group)) SKIFF_CHECK(set_cpu(*dir, is_unified("cpu"), limits));
  if (auto dir = path_of("memory", group)) {
    if (is_unified("memory")) {
      SKIFF_CHECK(set_memory_v2(*dir, limits));
    } else if (limits.memory_bytes) {
      SKIFF_CHECK(set_memory_v1(*dir, limits.memory_bytes));
    }
  }
  if (auto dir = path_of("pids", group); dir && limits.pids) {
    SKIFF_CHECK(write(*dir + "/pids.max", number_or_max(limits.pids)));
  }
  return set_huge_pages(group, limits);
}

Result<void> CgroupsImpl::set_devices(const std::string& group,
                                      const std::vector<DeviceRule>& rules) {
  auto dir = path_of("devices", group);
  if (!dir) {
    // A user namespace may neither load a filter nor create devices. It can open only those that
    // its owner can.
    if (!user_range().maps_all_uids) return {};
    for (std::size_t i = 0; i < roots_.size(); ++i) {
      if (layout_.hierarchies[i].unified) return attach_device_program(path(i, group), rules);
    }
    return {};
  }
  SKIFF_CHECK(write(*dir + "/devices.deny", "a"));
  for (const auto& rule : rules) {
    auto number = [](std::int64_t n) { return n < 0 ? "*" : fmt::to_string(n); };
    std::string line(1, rule.type);
    if (rule.type != 'a') {
      line += " " + number(rule.major) + ":" + number(rule.minor) + " " + rule.access;
    }
    SKIFF_CHECK(write(*dir + (rule.allow ? "/devices.allow" : "/devices.deny"), line));
  }
  return {};
}

Result<void> CgroupsImpl::attach_device_program(const std::string& dir,
                                                const std::vector<DeviceRule>& rules) {
  auto program = device_program(rules);
  static const char license[] = "Apache-2.0";
  bpf_attr load{};
  load.prog_type = BPF_PROG_TYPE_CGROUP_DEVICE;
  load.insns = reinterpret_cast<std::uintptr_t>(program.data());
  load.insn_cnt = static_cast<std::uint32_t>(program.size());
  load.license = reinterpret_cast<std::uintptr_t>(license);
  const UniqueFd target(::open(dir.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!target) return errno_error(errno, "failed to open the cgroup " + dir);
  const auto load_and_attach = [&] {
    const UniqueFd fd(static_cast<int>(::syscall(SYS_bpf, BPF_PROG_LOAD, &load, sizeof load)));
    if (!fd) return errno;
    bpf_attr attach{};
    attach.target_fd = static_cast<std::uint32_t>(target.get());
    attach.attach_bpf_fd = static_cast<std::uint32_t>(fd.get());
    attach.attach_type = BPF_CGROUP_DEVICE;
    // crun and runc add a filter of their own, here or below: a device has to pass both.
    attach.attach_flags = BPF_F_ALLOW_MULTI;
    return ::syscall(SYS_bpf, BPF_PROG_ATTACH, &attach, sizeof attach) < 0 ? errno : 0;
  };
  int error = load_and_attach();
  if (error == EPERM) {
    // Linux 5.10 counts all of root's programs against RLIMIT_MEMLOCK, which allows about 16. The
    // limit is raised in a child, because containers would inherit it.
    error = run_in_child([&] {
      const int r = system_.set_rlimit(RLIMIT_MEMLOCK, RLIM_INFINITY, RLIM_INFINITY);
      return r < 0 ? -r : load_and_attach();
    });
  }
  if (error) return errno_error(error, "failed to attach the device filter to " + dir);
  return {};
}

void CgroupsImpl::memory_stats(const std::string& dir, bool unified, CgroupStats& stats) const {
  auto text = [&](const char* file) { return read_or_empty(dir + file); };
  std::string memory_stat = text("/memory.stat");
  std::string limit = text(unified ? "/memory.max" : "/memory.limit_in_bytes");
  stats.memory_usage = to_u64(text(unified ? "/memory.current" : "/memory.usage_in_bytes"));
  std::uint64_t inactive =
      keyed_value(memory_stat, unified ? "inactive_file" : "total_inactive_file");
  stats.memory_working_set = stats.memory_usage > inactive ? stats.memory_usage - inactive : 0;
  stats.memory_rss = keyed_value(memory_stat, unified ? "anon" : "total_rss");
  stats.page_faults = keyed_value(memory_stat, unified ? "pgfault" : "total_pgfault");
  stats.major_page_faults = keyed_value(memory_stat, unified ? "pgmajfault" : "total_pgmajfault");
  stats.memory_cache = keyed_value(memory_stat, unified ? "file" : "total_cache");
  stats.memory_swap =
      unified ? to_u64(text("/memory.swap.current")) : keyed_value(memory_stat, "total_swap");
  // v1 has a number for "none": the largest multiple of the page size.
  constexpr std::uint64_t no_limit = 1ULL << 62U;
  stats.memory_limit = limit.starts_with("max") ? 0 : to_u64(limit);
  if (stats.memory_limit >= no_limit) stats.memory_limit = 0;
}

void CgroupsImpl::event_stats(const std::string& group, CgroupStats& stats) const {
  if (auto dir = path_of("cpu", group)) {
    const std::string text = read_or_empty(*dir + "/cpu.stat");
    stats.cpu_periods = keyed_value(text, "nr_periods");
    stats.cpu_throttled_periods = keyed_value(text, "nr_throttled");
    stats.cpu_throttled_nanoseconds = is_unified("cpu") ? keyed_value(text, "throttled_usec") * 1000
                                                        : keyed_value(text, "throttled_time");
  }
  if (auto dir = path_of("io", group)) parse_io_stat(read_or_empty(*dir + "/io.stat"), stats);
  if (auto dir = path_of("blkio", group)) {
    parse_blkio(read_or_empty(*dir + "/blkio.throttle.io_service_bytes_recursive"), true, stats);
    parse_blkio(read_or_empty(*dir + "/blkio.throttle.io_serviced_recursive"), false, stats);
  }
  if (auto dir = path_of("memory", group)) {
    const char* file = is_unified("memory") ? "/memory.events" : "/memory.oom_control";
    stats.oom_kills = keyed_value(read_or_empty(*dir + file), "oom_kill");
  }
}

std::optional<PressureStall> parse_pressure_stall(std::string_view text) {
  if (text.empty()) return std::nullopt;
  PressureStall out;
  for (std::string_view line : split_nonempty(text, "\n")) {
    PressureStall::Waiting& waiting = next_token(line, ' ') == "some" ? out.some : out.full;
    for (std::string_view field : split_nonempty(line, " ")) {
      const std::string_view name = next_token(field, '=');
      const double percent = std::strtod(std::string(field).c_str(), nullptr);
      if (name == "avg10") waiting.avg10 = percent;
      if (name == "avg60") waiting.avg60 = percent;
      if (name == "avg300") waiting.avg300 = percent;
      if (name == "total") waiting.total = to_u64(field);
    }
  }
  return out;
}

Result<CgroupStats> CgroupsImpl::stats(const std::string& group, StatsDetail detail) const {
  CgroupStats stats;
  if (auto dir = path_of("cpuacct", group)) {
    SKIFF_TRY(std::string text, read(*dir + "/cpuacct.usage"));
    stats.cpu_nanoseconds = to_u64(text);
  } else if (auto cpu = path_of("cpu", group); cpu && is_unified("cpu")) {
    SKIFF_TRY(std::string text, read(*cpu + "/cpu.stat"));
    stats.cpu_nanoseconds = keyed_value(text, "usage_usec") * 1000;
    stats.cpu_stall = parse_pressure_stall(read_or_empty(*cpu + "/cpu.pressure"));
    stats.memory_stall = parse_pressure_stall(read_or_empty(*cpu + "/memory.pressure"));
    stats.io_stall = parse_pressure_stall(read_or_empty(*cpu + "/io.pressure"));
  }
  if (auto dir = path_of("memory", group)) memory_stats(*dir, is_unified("memory"), stats);
  if (detail == StatsDetail::all) event_stats(group, stats);
  if (detail == StatsDetail::cpu_and_memory) return stats;
  if (auto dir = path_of("pids", group)) {
    stats.processes = stats.threads = to_u64(read_or_empty(*dir + "/pids.current"));
    if (stats.threads > 1) {
      std::vector<pid_t> pids;
      SKIFF_CHECK(collect_pids(*dir, pids));
      stats.processes = pids.size();
    }
  }
  return stats;
}

}  // namespace skiff::sys
