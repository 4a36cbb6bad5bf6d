#include "image/disk_space.hpp"

#include <fmt/format.h>
#include <linux/magic.h>
#include <sys/sysinfo.h>
#include <sys/vfs.h>

#include <algorithm>
#include <cerrno>
#include <limits>

namespace skiff::runtime {

std::uint64_t usable_disk_bytes(int fd) {
  constexpr std::uint64_t kMaxReservedBytes = 256U << 20U, kMaxReservedInodes = 10'000;
  constexpr std::uint64_t kUnknown = std::numeric_limits<std::uint64_t>::max();
  struct statfs disk {};
  if (::fstatfs(fd, &disk) != 0) return kUnknown;
  if (disk.f_blocks == 0) {
    // Without a size, a file system in memory gets the default of tmpfs.
    const auto type = static_cast<std::uint32_t>(disk.f_type);
    struct sysinfo memory {};
    if ((type != RAMFS_MAGIC && type != TMPFS_MAGIC) || ::sysinfo(&memory) != 0) return kUnknown;
    return std::uint64_t{memory.totalram} * memory.mem_unit / 2;
  }
  if (disk.f_ffree < std::min<std::uint64_t>(disk.f_files / 100, kMaxReservedInodes)) return 0;
  const auto block = static_cast<std::uint64_t>(disk.f_frsize);
  const std::uint64_t free = disk.f_bavail * block;
  return free - std::min({free, disk.f_blocks * block / 100, kMaxReservedBytes});
}

Error exceeds_disk(std::uint64_t needed_bytes, std::uint64_t usable_bytes) {
  return errno_error(
      ENOSPC, fmt::format("the layer needs at least {} MiB, and the disk has {} MiB for images",
                          (needed_bytes >> 20U) + 1, usable_bytes >> 20U));
}

}  // namespace skiff::runtime
