#include "skiff/lib/linux/kernel.hpp"

#include <sys/syscall.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <string>
#include <utility>

namespace skiff::sys {
namespace {

std::string kernel_release() {
  utsname names{};
  ::uname(&names);
  return names.release;
}

bool release_is_at_least(int major_number, int minor_number) {
  std::pair<int, int> found;
  return std::sscanf(kernel_release().c_str(), "%d.%d", &found.first, &found.second) == 2 &&
         found >= std::pair(major_number, minor_number);
}

// Each of the calls that this is used for refuses these arguments, so it has no effect.
bool has_system_call(long number) {
  return ::syscall(number, -1L, -1L, -1L, -1L, -1L) >= 0 || errno != ENOSYS;
}

}  // namespace

Result<void> check_kernel() {
  const auto refusal = [](const std::string& cause_and_remedy) {
    return unavailable("the built-in runtime requires Linux 5.10 or later, but " +
                       cause_and_remedy + ", or use containerd with --container-runtime-endpoint");
  };
  if (!release_is_at_least(5, 10)) {
    return refusal("this is " + kernel_release() + "; upgrade the kernel");
  }
  constexpr std::pair<long, const char*> kRequired[] = {
      {SYS_clone3, "clone3"},         {SYS_close_range, "close_range"},
      {SYS_move_mount, "move_mount"}, {SYS_open_tree, "open_tree"},
      {SYS_openat2, "openat2"},       {SYS_pidfd_open, "pidfd_open"}};
  for (const auto& [number, name] : kRequired) {
    if (has_system_call(number)) continue;
    return refusal(std::string("its system call ") + name +
                   " is missing; upgrade the kernel, remove skiff's seccomp filter");
  }
  return {};
}

bool supports_recursive_read_only() {
  static const bool supported = has_system_call(SYS_mount_setattr);
  return supported;
}

bool supports_idmapped_mounts() {
  return supports_recursive_read_only() && release_is_at_least(6, 3);
}

}  // namespace skiff::sys
