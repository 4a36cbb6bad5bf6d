// Reads files that a pod can replace or lock. Opening a device node has side effects, and a FIFO or
// a lease (fcntl(2)) would block the thread, so these are errors. Symlinks in `path` are resolved
// as if `directory` were the root. Blocks.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::kubelet {

// Returns the last `max_bytes` of a regular file, or all of a shorter one.
Result<std::string> read_pod_file(const std::string& directory, const std::string& path,
                                  std::size_t max_bytes);

}  // namespace skiff::kubelet
