#include "skiff/lib/linux/change_times.hpp"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <ctime>

#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::sys {
namespace {

std::int64_t nanoseconds_on(clockid_t clock) {
  timespec now{};
  ::clock_gettime(clock, &now);
  return std::int64_t{now.tv_sec} * 1'000'000'000 + now.tv_nsec;
}

}  // namespace

// The clocks are read in such an order that a delay between them never looks like a step back.
std::int64_t SettledTime::on_present_clock() const {
  const std::int64_t uptime = nanoseconds_on(CLOCK_BOOTTIME);
  return time + std::min<std::int64_t>(0, nanoseconds_on(CLOCK_REALTIME) - uptime - boot);
}

bool has_reliable_change_times(int fd) {
  constexpr std::uint32_t kLocalTypes[] = {EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC,
                                           F2FS_SUPER_MAGIC};
  struct statfs disk {};
  return ::fstatfs(fd, &disk) == 0 &&
         std::ranges::count(kLocalTypes, static_cast<std::uint32_t>(disk.f_type)) != 0;
}

SettledTime next_change_time() {
  constexpr int kMaxPolls = 200;  // the clock may be set back meanwhile
  const std::int64_t start = nanoseconds_on(CLOCK_REALTIME);
  const std::int64_t boot = start - nanoseconds_on(CLOCK_BOOTTIME);
  // A file gets at least the time of the last tick.
  for (int i = 0; i < kMaxPolls && nanoseconds_on(CLOCK_REALTIME_COARSE) <= start; ++i)
    ::usleep(500);
  return {nanoseconds_on(CLOCK_REALTIME_COARSE), boot};
}

Result<SettledTime> settle_change_times(const std::string& directory) {
  const UniqueFd fd(::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!fd) return errno_error(errno, "failed to read " + directory);
  if (!has_reliable_change_times(fd.get())) return SettledTime();
  const SettledTime settled = next_change_time();
  return ::syncfs(fd.get()) == 0 ? settled : SettledTime();
}

}  // namespace skiff::sys
