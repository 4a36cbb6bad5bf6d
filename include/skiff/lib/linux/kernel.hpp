// What the running kernel offers. Any thread may call these.
#pragma once

#include "skiff/lib/base/result.hpp"

namespace skiff::sys {

// Fails with unavailable if the kernel is older than Linux 5.10, or if it or a seccomp filter
// denies a system call of that release without which no container starts.
Result<void> check_kernel();

// Whether mounts can be made read-only together with the mounts below them (Linux 5.12).
bool supports_recursive_read_only();

// Whether overlayfs and tmpfs can have ID-mapped mounts, which pods with a user namespace need
// (Linux 6.3).
bool supports_idmapped_mounts();

}  // namespace skiff::sys
