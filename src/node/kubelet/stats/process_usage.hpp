// Measures a node that shares its host with other nodes. Such a node has its own PID namespace,
// which contains its pods, so its processes are those in /proc. Source: proc(5).
#pragma once

#include <cstdint>
#include <optional>

namespace skiff::kubelet {

struct ProcessUsage {
  // Includes children that were waited for. It falls when the kernel reaps a process by itself.
  std::uint64_t cpu_nanoseconds = 0;
  // Proportional set size in bytes, without the processes in pod cgroups, which are measured there.
  std::uint64_t memory = 0;
  std::uint64_t anonymous_memory = 0;
};

// Returns nullopt if /proc cannot be read. Blocks.
std::optional<ProcessUsage> read_process_usage();

}  // namespace skiff::kubelet
