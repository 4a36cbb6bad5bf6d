// The work on the node's files that the CRI leaves to the kubelet. All functions block.
#pragma once

#include "skiff/node/runtime/runtime.hpp"

namespace skiff::runtime::remote {

// Binds each sub path at a new place below `directory`, and returns the mounts with those places.
// A runtime mounts by path, so it would follow a link that a container swaps in (CVE-2021-25741).
Result<std::vector<Mount>> bind_sub_paths(const std::vector<Mount>& mounts,
                                          const std::string& directory);
// Undoes bind_sub_paths() for `directory` and those below it. Started containers keep their mounts.
Result<void> unbind_sub_paths(const std::string& directory);

// If the log has reached its limit, renames it and deletes the oldest files. Returns true if there
// is no current file, so that the runtime must reopen it.
Result<bool> rotate_log(const ContainerStatus& container, WallTime now);

}  // namespace skiff::runtime::remote
