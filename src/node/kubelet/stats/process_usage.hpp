// Usage that has no cgroup of its own. All functions block. Source: proc(5).
#pragma once

#include <cstdint>
#include <optional>

#include "skiff/lib/linux/cgroup.hpp"

namespace skiff::kubelet {

struct ProcessUsage {
  // Includes children that were waited for. It falls when the kernel reaps a process by itself.
  std::uint64_t cpu_nanoseconds = 0;
  // Proportional set size in bytes, without the processes in pod cgroups, which are measured there.
  std::uint64_t memory = 0;
  std::uint64_t anonymous_memory = 0;
};

// The CPU time and memory of this process.
sys::CgroupStats read_own_usage();
// The page faults and pressure stalls of the whole machine.
sys::CgroupStats read_host_counters();
// Measures a node that shares its host with other nodes. Its PID namespace contains its pods, so
// its processes are those in /proc. Returns nullopt if that cannot be read.
std::optional<ProcessUsage> read_process_usage();

}  // namespace skiff::kubelet
