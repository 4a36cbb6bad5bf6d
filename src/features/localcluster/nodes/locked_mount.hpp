// Mounts that stay read-only for privileged pods.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::localcluster {

// Replaces the mount at `target` with a copy that no process can make writable, and from which none
// can unmount a part. The caller must be single-threaded. As the host's root, a failure to create a
// user namespace is ignored, because privileged pods have other ways to the host's files then.
Result<void> lock_mount(const std::string& target);

}  // namespace skiff::localcluster
