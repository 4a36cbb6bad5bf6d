// Reads the node's resource usage from the kernel.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace skiff::kubelet {

struct NodeUsage {
  std::uint64_t cpu_nanoseconds = 0;  // since boot, of all cores, not idle
  std::uint64_t memory_total = 0;     // bytes, like the other memory and swap fields
  std::uint64_t memory_available = 0;
  std::uint64_t memory_used = 0;  // page cache included
  std::uint64_t memory_rss = 0;
  std::uint64_t swap_total = 0;
  std::uint64_t swap_used = 0;
  std::uint64_t processes = 0;  // threads, as the kernel counts pids
  std::uint64_t max_processes = 0;
};
// Reads /proc. Blocks briefly.
NodeUsage read_node_usage();
// From the texts of /proc/stat, /proc/meminfo and /proc/loadavg. `ticks` is /proc/stat's ticks per
// second.
NodeUsage parse_node_usage(std::string_view stat, std::string_view meminfo,
                           std::string_view loadavg, std::uint64_t ticks);

// Reads a line such as "Pss:   812 kB" of a file in /proc, in bytes; 0 if there is none.
std::uint64_t memory_field(std::string_view text, std::string_view name);
std::int64_t physical_memory_bytes();

struct InterfaceUsage {
  struct Direction {
    std::uint64_t bytes = 0;
    std::uint64_t packets = 0;
    std::uint64_t errors = 0;
    std::uint64_t dropped = 0;
  };
  std::string name;
  Direction received;
  Direction sent;
};
// Reads the interfaces in the network namespace of process `pid`, except loopback and the host's
// ends of pod interfaces. Returns none if the process has exited. Blocking.
std::vector<InterfaceUsage> read_network_usage(int pid);

// Returns "/dev/vda" for "254:0", or the argument if the device is unknown. Blocking.
std::string block_device_name(const std::string& number);

struct DiskUsage {
  std::uint64_t capacity = 0;   // bytes
  std::uint64_t available = 0;  // bytes available to non-root users
  std::uint64_t inodes = 0;
  std::uint64_t inodes_free = 0;
  std::uint64_t used = 0;    // bytes
  std::uint64_t device = 0;  // identifies the file system
};
// Returns the usage of the file system that contains `path`, or zeros on failure. Blocks.
DiskUsage read_disk_usage(const std::string& path);

}  // namespace skiff::kubelet
