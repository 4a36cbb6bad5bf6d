#include "skiff/lib/linux/memory_limit.hpp"

#include <unistd.h>

#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/cgroup.hpp"

namespace skiff::sys {
namespace {

// The limit files of our cgroup and its ancestors, in the mount namespace of `process`.
std::vector<std::string> memory_limit_files(const std::string& process,
                                            const std::string& membership) {
  std::string mountinfo;
  real_system().read_file((process + "/mountinfo").c_str(), mountinfo, 8U << 20U);
  std::vector<std::string> files;
  for (const auto& hierarchy : parse_cgroup_layout(mountinfo, membership, "memory").hierarchies) {
    if (std::ranges::count(hierarchy.controllers, std::string("memory")) == 0) continue;
    std::string directory = process + "/root" + hierarchy.mount_point;
    for (const std::string_view part : split(hierarchy.own_path, '/')) {
      directory += std::string(part) + "/";
      files.push_back(directory + (hierarchy.unified ? "memory.max" : "memory.limit_in_bytes"));
      if (hierarchy.unified) files.push_back(directory + "memory.high");
    }
  }
  return files;
}

}  // namespace

std::size_t MemoryLimitReader::operator()() {
  std::string membership;
  real_system().read_file("/proc/self/cgroup", membership);
  if (membership != membership_) {
    membership_ = membership;
    files_ = memory_limit_files("/proc/self", membership);
    // `ip netns exec` hides the cgroup mounts.
    if (files_.empty()) files_ = memory_limit_files("/proc/1", membership);
  }
  auto bytes = clamp_product(::sysconf(_SC_PHYS_PAGES), ::sysconf(_SC_PAGESIZE));
  for (const std::string& file : files_) {
    std::string text;
    real_system().read_file(file.c_str(), text);
    bytes = std::min(bytes, parse_integer<std::size_t>(trim(text)).value_or(bytes));  // or "max"
  }
  return bytes;
}

}  // namespace skiff::sys
