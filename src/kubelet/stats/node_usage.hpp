// Reads the node's resource usage from the kernel.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace skiff::kubelet {

struct NodeUsage {
  std::uint64_t cpu_nanoseconds = 0;  // since boot, of all cores, not idle
  std::uint64_t memory_total = 0;     // bytes, as all that follow
  std::uint64_t memory_available = 0;
  std::uint64_t memory_used = 0;  // page cache included
  std::uint64_t memory_rss = 0;
  std::uint64_t swap_total = 0;
  std::uint64_t swap_used = 0;
  std::uint64_t processes = 0;  // threads, as the kernel counts pids
  std::uint64_t max_processes = 0;
};
// Blocking, but from memory.
NodeUsage read_node_usage();
// From the texts of /proc/stat, /proc/meminfo and /proc/loadavg. `ticks` is /proc/stat's ticks per
// second.
NodeUsage parse_node_usage(std::string_view stat, std::string_view meminfo,
                           std::string_view loadavg, std::uint64_t ticks);

struct DiskUsage {
  std::uint64_t capacity = 0;   // bytes
  std::uint64_t available = 0;  // bytes available to non-root users
  std::uint64_t inodes = 0;
  std::uint64_t inodes_free = 0;
};
// Of the file system that `path` is on; zeros when there is none. Blocking.
DiskUsage read_disk_usage(const std::string& path);

}  // namespace skiff::kubelet
