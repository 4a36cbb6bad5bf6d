// cgroup v1 and v2 behind one interface.
//
// A cgroup is named by a path below the parent ("pods/burstable/UID/CID") and exists in every
// hierarchy that carries a controller skiff uses. On hybrid machines a controller mounted as v1
// wins when v2 does not offer it.
//
// Threading: any thread; calls take tens of microseconds, but kill() and remove() wait for
// processes to exit. Calls for the same cgroup must not overlap. Source:
// Documentation/admin-guide/cgroup-v1/, cgroup-v2.rst.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::sys {

// The hierarchy in which each controller is mounted.
struct CgroupLayout {
  struct Hierarchy {
    std::string mount_point;               // /sys/fs/cgroup/memory
    std::vector<std::string> controllers;  // those that skiff uses or joins
    std::string own_path;  // this process's cgroup below the mount point: "" or "/x"
    bool unified = false;  // cgroup v2
    std::string name;      // directory under /sys/fs/cgroup as containers see it
  };
  std::vector<Hierarchy> hierarchies;  // v1 in mount order, then v2 when used
  bool has(std::string_view controller) const noexcept;
  // True when everything is v2.
  bool unified() const noexcept;
};

// From the text of /proc/self/mountinfo, /proc/self/cgroup and the v2 root's cgroup.controllers
// ("" when there is none). Pure.
CgroupLayout parse_cgroup_layout(std::string_view mountinfo, std::string_view self_cgroup,
                                 std::string_view v2_controllers);
Result<CgroupLayout> detect_cgroup_layout(System& system);
// Mounts all of the kernel's hierarchies below `directory`, for mount namespaces that have none.
// The mounts are another view of the existing hierarchies.
Result<void> mount_cgroup_hierarchies(System& system, const std::string& directory);

// Zero leaves a limit unchanged.
struct CgroupLimits {
  std::uint64_t cpu_shares = 0;   // v1 scale; v2's cpu.weight is derived (KEP-2254's formula)
  std::int64_t cpu_quota_us = 0;  // -1: unlimited
  std::uint64_t cpu_period_us = 100'000;
  std::int64_t memory_bytes = 0;  // -1: unlimited; no additional swap is allowed
  std::int64_t pids = 0;          // -1: unlimited
  // Huge page size -> limit, both in bytes. Sizes that are not listed get a limit of zero.
  std::map<std::int64_t, std::int64_t> huge_pages;
  // With v2, a container's group gets no swap and runc's CPU weight, and an OOM kill ends all its
  // processes. In a pod's group, that would include the containers that are within their limits.
  enum class Level : std::uint8_t { above_containers, container };
  Level level = Level::above_containers;
};

// Returns the preallocated huge pages: page size -> total (may be 0), both in bytes.
std::map<std::int64_t, std::int64_t> huge_pages(System& system);

// A device rule: type 'a' (all), 'b' or 'c'; -1 is any number.
struct DeviceRule {
  bool allow = true;
  char type = 'a';
  std::int64_t major = -1;
  std::int64_t minor = -1;
  std::string access = "rwm";
};

// How long tasks have waited for a resource (Documentation/accounting/psi.rst).
struct PressureStall {
  struct Waiting {
    double avg10 = 0, avg60 = 0, avg300 = 0;  // percent of the last so many seconds
    std::uint64_t total = 0;                  // microseconds
  };
  Waiting some;  // at least one task
  Waiting full;  // all tasks that are not idle
};
// From a file such as cpu.pressure or /proc/pressure/cpu; nullopt if `text` is empty. Pure.
std::optional<PressureStall> parse_pressure_stall(std::string_view text);

// Which figures of CgroupStats are read; the others stay zero. Each level includes those before it,
// and needs more files, whose opening is most of the cost.
enum class StatsDetail : std::uint8_t {
  cpu_and_memory,  // with the pressure stalls
  processes,       // and threads
  all,             // throttling, I/O and OOM kills
};

struct CgroupStats {
  std::uint64_t cpu_nanoseconds = 0;     // since the cgroup was created
  std::uint64_t memory_usage = 0;        // bytes, page cache included
  std::uint64_t memory_working_set = 0;  // without inactive page cache
  std::uint64_t memory_rss = 0;
  std::uint64_t memory_limit = 0;  // 0: none
  std::uint64_t page_faults = 0;
  std::uint64_t major_page_faults = 0;
  std::uint64_t processes = 0;
  std::uint64_t threads = 0;  // which is what a limit of PIDs counts
  std::uint64_t oom_kills = 0;
  std::uint64_t memory_cache = 0;
  std::uint64_t memory_swap = 0;
  // CFS bandwidth control. All are zero without a CPU limit.
  std::uint64_t cpu_periods = 0;
  std::uint64_t cpu_throttled_periods = 0;
  std::uint64_t cpu_throttled_nanoseconds = 0;
  struct Io {
    std::uint64_t reads = 0;
    std::uint64_t writes = 0;
    std::uint64_t read_bytes = 0;
    std::uint64_t written_bytes = 0;
  };
  std::map<std::string, Io> io;                                    // by block device, "MAJOR:MINOR"
  std::optional<PressureStall> cpu_stall, memory_stall, io_stall;  // only with v2
};

// How a process joins a cgroup. v1: it writes "0" to each file itself, before it has threads
// (writing `tasks` as the only thread avoids the kernel's global lock and its grace period, which
// cgroup.procs incurs). v2: the directory goes into clone3(CLONE_INTO_CGROUP).
struct CgroupEntry {
  std::vector<std::string> task_files;
  std::string unified_directory;  // "" when v2 is not used
  std::string oom_file;           // memory.oom_control or memory.events: has a line "oom_kill N"
};

class Cgroups {
 public:
  virtual ~Cgroups() = default;
  virtual const CgroupLayout& layout() const noexcept = 0;

  // Creates the cgroup and its ancestors. Succeeds if it already exists.
  virtual Result<void> create(const std::string& group) = 0;
  virtual Result<void> set_limits(const std::string& group, const CgroupLimits& limits) = 0;
  // Denies all device access, then applies `rules` in order. Call once per cgroup.
  virtual Result<void> set_devices(const std::string& group,
                                   const std::vector<DeviceRule>& rules) = 0;
  virtual CgroupEntry entry(const std::string& group) const = 0;
  virtual Result<CgroupStats> stats(const std::string& group, StatsDetail detail) const = 0;
  // Returns the processes in the cgroup and its descendants.
  virtual Result<std::vector<pid_t>> processes(const std::string& group) const = 0;
  // Sends SIGKILL to all processes in the cgroup and its descendants, and waits for them to exit.
  // After 10 s, fails with unavailable, naming a surviving pid.
  virtual Result<void> kill(const std::string& group) = 0;
  // Removes the cgroup and its descendants. Succeeds if it does not exist.
  virtual Result<void> remove(const std::string& group) = 0;
  // Returns the direct child cgroups.
  virtual Result<std::vector<std::string>> children(const std::string& group) const = 0;
  // Returns the cgroup's directory in each hierarchy, with the hierarchy's name inside containers.
  virtual std::vector<std::pair<std::string, std::string>> directories(
      const std::string& group) const = 0;
};

// `parent` is "/name" (relative to each hierarchy's root) or "name" (relative to this process's
// cgroup). "" selects "/skiff" if a service manager created this process's cgroup (*.service,
// *.scope) and "skiff" otherwise; `name` replaces "skiff" in these defaults. On v2, controllers are
// enabled along the path. Processes in an intermediate cgroup (a container's root) are first moved
// to a leaf "skiff-init", to satisfy the no-internal-process rule.
Result<std::unique_ptr<Cgroups>> make_cgroups(System& system, std::string parent,
                                              std::string name = "skiff");

// A no-op implementation for when this process cannot create cgroups. There are no limits or
// statistics, and processes end with their namespaces. All mutating calls succeed.
std::unique_ptr<Cgroups> make_no_cgroups();

// The v2 device filter: eBPF instructions (8 bytes each) for BPF_PROG_TYPE_CGROUP_DEVICE. Pure.
std::vector<std::uint64_t> device_program(const std::vector<DeviceRule>& rules);

}  // namespace skiff::sys
